r"""Writes control characters as escapes such as `\u001b`.

Text from other nodes and from clients must not direct a terminal, nor look like lines of ours. And
two keys that differ must look different.
"""

import json
import re
from typing import Final, Protocol

_CONTROLS: Final = (
    r"\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ud800-\udfff"
)
"""Characters that move the cursor, or change colours or the direction of text, and invalid ones."""
_of_text: Final = re.compile(f"[{_CONTROLS}]").sub
_of_line: Final = re.compile(f"[{_CONTROLS}\t\n]").sub

_of_key: Final = re.compile(r"[^ -~]|\A | \Z| (?= )|(?<= ) |\\(?=u[0-9a-f]{4})").sub
"""Finds what `visible` must look at: all but printable ASCII, spaces that a browser would drop, and
a backslash that could be mistaken for one of our escapes."""
_is_blank: Final = re.compile(
    r"[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0"
    r"\U000e0100-\U000e01ef]"
).match
"""Letters and marks without a shape: fillers, variation selectors, the empty Braille pattern."""
_escapes: Final = re.compile(
    r"\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|\\u(?!d[89a-f])[0-9a-f]{4}"
).sub


class _Stream(Protocol):
    def isatty(self) -> bool: ...


def for_stream(text: str, stream: _Stream) -> str:
    """Return what to write to this stream: `in_text` for a terminal, else the exact text.

    Whatever a command prints of keys, values, files or nodes passes here, or `in_line`.
    """
    return in_text(text) if stream.isatty() else text


def in_text(text: str) -> str:
    """Return the text with its tabs and line ends, but without other control characters."""
    return _of_text(_escape, text)


def in_line(text: str) -> str:
    """Return the text in one line, without control characters."""
    return _of_line(_escape, text)


def visible(key: str) -> str:
    """Return a key or a name with an escape for each character that a reader could not see.

    Different keys give different results: `literal` reverses this.
    """
    return _of_key(_escape_unseen, key)


def literal(shown: str) -> str:
    """Return the text that `visible` shows like this. Half a surrogate pair stays as it is."""
    return _escapes(lambda found: json.loads(f'"{found[0]}"'), shown)


def _escape_unseen(found: re.Match[str]) -> str:
    character = found[0]
    if character.isprintable() and not character.isascii() and not _is_blank(character):
        return character
    return _escape(found)


def _escape(found: re.Match[str]) -> str:
    """Return the escape of JSON: beyond U+FFFF, a surrogate pair."""
    code = ord(found[0])
    return f"\\u{code:04x}" if code <= 0xFFFF else json.dumps(found[0]).strip('"')
