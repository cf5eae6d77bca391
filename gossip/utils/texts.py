"""Converts input to plain UTF-8, which is all that the parsers read.

Windows editors and shells begin a file with a byte-order mark, or write UTF-16. A text whose
encoding neither a mark nor a declared charset gives is refused: a wrong guess would change values.
"""

import codecs
from collections.abc import Generator
from io import BufferedReader, TextIOWrapper
from typing import Final

_MARKS: Final = (
    # Before UTF-16, whose mark is the first half of this one.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
_LONGEST_MARK: Final = 4
_DECLARABLE: Final = {
    *("utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"),
    *("iso8859-1", "cp1252"),
}
"""Charsets that clients declare and use. Some others of Python's take very long to decode."""


class Undecodable(ValueError):
    """The encoding of a text is not clear."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(f"line {line} {problem}: write it in UTF-8, not compressed")


def utf8(data: bytes, declared: str = "") -> bytes:
    """Return the same text in UTF-8, without a byte-order mark. Raises `Undecodable`.

    For texts without U+0000, such as JSON. Valid UTF-8 is returned as it is, whatever is declared:
    JSON has no other charset (RFC 8259, 8.1), and some clients declare one that they do not use.
    """
    if mark := _marked(data):
        return _decoded(data, mark).encode()
    if b"\0" not in data:
        try:
            data.decode()
        except UnicodeDecodeError:
            pass
        else:
            return data
    return _decoded(data, _charset(declared)).encode()


def lines(source: BufferedReader, longest: int) -> Generator[bytes, None, None]:
    """Yield the lines of a file in UTF-8, in parts if they have more than `longest` characters.

    Close the generator before the file. Raises `Undecodable`.
    """
    encoding = _marked(source.peek(_LONGEST_MARK)) or "utf-8"
    # Bytes that cannot be decoded raise an error only at their line, whose number is then known.
    text = TextIOWrapper(source, encoding, errors="surrogateescape")
    number = 1
    try:
        while line := text.readline(longest):
            yield line.encode()
            number += 1
    except UnicodeError:
        raise Undecodable(number, _is_not(encoding)) from None
    finally:
        text.detach()


def _marked(data: bytes) -> str | None:
    return next((encoding for mark, encoding in _MARKS if data.startswith(mark)), None)


def _decoded(data: bytes, encoding: str) -> str:
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        before = data[: error.start].decode(encoding, errors="replace")
        raise Undecodable(before.count("\n") + 1, _is_not(encoding)) from None
    before, nul, _ = text.partition("\0")
    if nul:
        raise Undecodable(before.count("\n") + 1, "holds a NUL, as UTF-16 does")
    return text


def _is_not(encoding: str) -> str:
    return f"is not {encoding.removesuffix('-sig').upper()}"


def _charset(declared: str) -> str:
    try:
        name = codecs.lookup(declared).name
    except LookupError:
        return "utf-8"
    return name if name in _DECLARABLE else "utf-8"


def camel_case(name: str) -> str:
    """Return the name that a field has in JSON."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))
