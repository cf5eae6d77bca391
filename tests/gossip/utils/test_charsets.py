"""Converting input with different encodings and line endings to UTF-8."""

from io import BufferedReader, BytesIO

import pytest

from gossip.utils.charsets import Undecodable, lines, utf8

TEXT = "é\n€\n"
MARKED = ("utf-8-sig", "utf-16", "utf-32")


def read(data: bytes, longest: int = 100) -> list[bytes]:
    return list(lines(BufferedReader(BytesIO(data)), longest))


@pytest.mark.parametrize("encoding", ["utf-8", *MARKED])
def test_byte_order_mark_selects_encoding_and_is_removed(encoding: str) -> None:
    assert utf8(TEXT.encode(encoding)) == TEXT.encode()
    assert read(TEXT.encode(encoding)) == ["é\n".encode(), "€\n".encode()]


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_all_line_endings_are_converted_to_line_feed(end: str) -> None:
    assert read(f"a{end}{end}b".encode()) == [b"a\n", b"\n", b"b"]


def test_long_line_is_split_into_chunks() -> None:
    assert read(b"abcde\nf", 4) == [b"abcd", b"e\n", b"f"]


@pytest.mark.parametrize("data", [b"", b"\xef\xbb\xbf", b"\xff\xfe"])
def test_empty_input_or_bare_byte_order_mark_decodes_as_empty(data: bytes) -> None:
    assert utf8(data) == b""
    assert read(data) == []


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"a\nb\n\xe9\n", "line 3 is not UTF-8"),
        ("a\nb".encode("utf-16-le"), "line 1 holds a NUL"),
        (b"\xff\xfea", "line 1 is not UTF-16"),
        (b"\x1f\x8b\x08\x00", "line 1 is not UTF-8"),
    ],
)
def test_decoding_error_includes_line_number_and_advice(data: bytes, problem: str) -> None:
    with pytest.raises(Undecodable, match=f"^{problem}.*: write it in UTF-8, not compressed$"):
        utf8(data)


def test_lines_before_undecodable_line_are_still_yielded() -> None:
    source = lines(BufferedReader(BytesIO(b"a\nb\n\xe9\n")), 100)
    assert [next(source), next(source)] == [b"a\n", b"b\n"]
    with pytest.raises(Undecodable, match=r"^line 3 is not UTF-8"):
        next(source)


def test_decoding_error_counts_long_line_as_one_line() -> None:
    with pytest.raises(Undecodable, match="line 2 is not UTF-8"):
        read(b"a" * 30 + b"\r\n" + b"b" * 30 + b"\xff", longest=10)
