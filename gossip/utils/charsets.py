"""Converts input to plain UTF-8, which is the only encoding that the parsers accept.

Windows editors and shells often add a byte-order mark, or write UTF-16. Input that isn't UTF-8 is
rejected unless a byte-order mark or a declared charset identifies its encoding, because a wrong
guess would corrupt values.
"""

import codecs
from collections.abc import Generator
from io import BufferedReader, TextIOWrapper
from typing import Final

_MARKS: Final = (
    # Check for UTF-32 first, because its little-endian byte-order mark starts with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
_MAX_BOM_BYTES: Final = 4
_DECLARABLE: Final = {
    *("utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"),
    *("iso8859-1", "cp1252"),
}
"""The charsets that a client may declare. Some of Python's other codecs are very slow to decode."""


class Undecodable(ValueError):
    """Raised when input isn't valid in its encoding, or its encoding can't be determined."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(f"line {line} {problem}: write it in UTF-8, not compressed")


def utf8(data: bytes, declared: str = "") -> bytes:
    """Return the same text in UTF-8, without a byte-order mark. Raises `Undecodable`.

    The text must not contain NUL characters, which is true of JSON. The `declared` charset is
    ignored if the data has a byte-order mark, or is valid UTF-8 without NUL bytes. JSON must be
    UTF-8 (RFC 8259, 8.1), and some clients declare a charset that they don't use.
    """
    if mark := _bom_encoding(data):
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
    encoding = _bom_encoding(source.peek(_MAX_BOM_BYTES)) or "utf-8"
    # With `surrogateescape`, invalid bytes cause an error only when their line is encoded below, so
    # the error can include the line number.
    text = TextIOWrapper(source, encoding, errors="surrogateescape")
    number = 1
    try:
        while line := text.readline(longest):
            yield line.encode()
            number += line.count("\n")
    except UnicodeError:
        raise Undecodable(number, _wrong_encoding(encoding)) from None
    finally:
        text.detach()


def _bom_encoding(data: bytes) -> str | None:
    return next((encoding for mark, encoding in _MARKS if data.startswith(mark)), None)


def _decoded(data: bytes, encoding: str) -> str:
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        before = data[: error.start].decode(encoding, errors="replace")
        raise Undecodable(before.count("\n") + 1, _wrong_encoding(encoding)) from None
    before, nul, _ = text.partition("\0")
    if nul:
        raise Undecodable(before.count("\n") + 1, "holds a NUL, as UTF-16 does")
    return text


def _wrong_encoding(encoding: str) -> str:
    return f"is not {encoding.removesuffix('-sig').upper()}"


def _charset(declared: str) -> str:
    try:
        name = codecs.lookup(declared).name
    except LookupError:
        return "utf-8"
    return name if name in _DECLARABLE else "utf-8"
