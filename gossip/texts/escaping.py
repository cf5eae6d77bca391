r"""Writes control characters as escapes such as `\u001b`.

Text from other nodes and from clients must not be able to control a terminal or to forge lines of
our output. `visible` also escapes invisible characters, which could make two keys look the same.
"""

import json
import re
from collections.abc import Mapping
from typing import Final, Protocol

_CONTROLS: Final = (
    r"\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ud800-\udfff"
)
"""Characters that are unsafe to print, such as terminal controls and text direction marks."""
_of_text: Final = re.compile(f"[{_CONTROLS}]").sub
_of_line: Final = re.compile(f"[{_CONTROLS}\t\n]").sub

_of_key: Final = re.compile(r"[^ -~]|\A | \Z| (?= )|(?<= ) |\\(?=u[0-9a-f]{4})").sub
"""Substitutes the characters that `visible` may need to escape.

It matches spaces that a browser would collapse, backslashes that could be mistaken for one of our
escapes, and any character that isn't printable ASCII.
"""
_is_blank: Final = re.compile(
    r"[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0"
    r"\U000e0100-\U000e01ef]"
).match
"""Matches printable but invisible characters: fillers, variation selectors and blank Braille."""
_escapes: Final = re.compile(
    r"\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|\\u(?!d[89a-f])[0-9a-f]{4}"
).sub


class _Stream(Protocol):
    def isatty(self) -> bool: ...


def for_stream(text: str, stream: _Stream) -> str:
    """Escape control characters if the stream is a terminal, and otherwise return `text` as is.

    Use this for command output that comes from keys, values, files or nodes.
    """
    return in_text(text) if stream.isatty() else text


def in_text(text: str) -> str:
    """Escape all control characters except tabs and newlines."""
    return _of_text(_escape, text)


def in_line(text: str) -> str:
    """Escape all control characters, including tabs and newlines, to produce a single line."""
    # No control character is printable, and this check is much faster than the pattern.
    return text if text.isprintable() else _of_line(_escape, text)


def visible(key: str) -> str:
    """Return a key or a name with escapes for invisible characters and easily missed spaces.

    Different keys give different results: `literal` reverses this.
    """
    return _of_key(_escape_unseen, key)


def literal(shown: str) -> str:
    """Undo the escaping of `visible`. The escape for a lone surrogate is left unchanged."""
    return _escapes(lambda found: json.loads(f'"{found[0]}"'), shown)


def _escape_unseen(found: re.Match[str]) -> str:
    character = found[0]
    if character.isprintable() and not character.isascii() and not _is_blank(character):
        return character
    return _escape(found)


def _escape(found: re.Match[str]) -> str:
    """Return the character's JSON escape, which is a surrogate pair for characters above U+FFFF."""
    code = ord(found[0])
    return f"\\u{code:04x}" if code <= 0xFFFF else json.dumps(found[0]).strip('"')


def logfmt(fields: Mapping[str, object]) -> str:
    """Return one line of `key=value` pairs, without control characters."""
    pairs = (
        key if value is True else f"{key}={_logfmt_value(value)}" for key, value in fields.items()
    )
    return in_line(" ".join(pairs).replace("\n", r"\n"))


def _logfmt_value(value: object) -> str:
    text = "" if value is None else "false" if value is False else str(value)
    if set(text).isdisjoint(' ="'):
        return text
    return '"' + text.replace("\\", r"\\").replace('"', r"\"") + '"'
