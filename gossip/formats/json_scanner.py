"""A streaming JSON parser with bounded memory, which tracks line numbers.

The caller steps through the outer arrays and objects, which can be of any size, and the standard
`json` module parses each value inside them. Line breaks and indentation don't matter.
"""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple, NoReturn

from gossip.core.errors import GossipError

MAX_TEXT_SIZE: Final = 4_000_000
"""The length in characters up to which a single JSON value always fits in the scanner's buffer.

A longer value may be rejected. The limit is 30 times the size of the largest value that a node
accepts, to leave room for indentation and escapes.
"""
INCOMPLETE: Final = "Check that the file was written and copied completely"
"""Advice for a file that ends too early."""
_TOKEN_LENGTH: Final = 16
"""A syntax error this close to the end of the buffer (in characters) may only mean that the buffer
ends in the middle of a token.
"""

# Skip byte-order marks like whitespace, because concatenated files have one at each join.
_after_space = re.compile(r"[^ \t\r\n\ufeff]").search


class ArchiveFault(GossipError):
    """The import file is malformed or incomplete, or has an invalid entry. Nothing is written.

    The message has no final period, because callers add further sentences.
    """


class UnknownFormat(ArchiveFault):
    """The file isn't valid JSON, or is a kind of JSON document that can't be imported."""


def refuse(line: int, problem: str, kind: type[ArchiveFault] = ArchiveFault) -> NoReturn:
    """Raise `ArchiveFault`, or the subclass `kind`, with the line number in its message."""
    raise kind(f"Error on line {line}: {problem}")


class _NoNumber(Exception):
    """The file contains NaN or Infinity, which Python can write but which aren't valid JSON."""


def _no_number(name: str) -> NoReturn:
    raise _NoNumber(name)


_decode = json.JSONDecoder(parse_constant=_no_number).raw_decode


class Value(NamedTuple):
    """One JSON value of a file."""

    data: Any
    text: str
    line: int
    """The number of the line on which the value begins."""


class Scanner:
    """Reads a stream of JSON values piece by piece. Invalid JSON raises `ArchiveFault`."""

    def __init__(self, parts: Iterable[str]) -> None:
        self._parts = iter(parts)
        self._text = ""
        self._at = 0
        self._ended = False
        self._line = 1
        self._counted = 0
        """The position up to which lines have been counted in `_line`."""

    @property
    def line(self) -> int:
        """The line number of the current position."""
        self._line += self._text.count("\n", self._counted, self._at)
        self._counted = self._at
        return self._line

    def peek(self) -> str:
        """Skip whitespace and return the next character without consuming it, or "" at the end."""
        while not (found := _after_space(self._text, self._at)):
            self._at = len(self._text)
            if self._ended:
                return ""
            self._fill()
        self._at = found.start()
        if not self._ended and len(self._text) - self._at < MAX_TEXT_SIZE:
            self._fill()
        return found[0]

    def preview(self) -> Scanner:
        """Return a separate scanner for looking ahead, without advancing this one.

        It covers at least `MAX_TEXT_SIZE` characters, or the rest of the file.
        """
        self.peek()
        return Scanner([self._text[self._at :]])

    def value(self) -> Value:
        """Parse and return the next complete value."""
        self.peek()
        start, line = self._at, self.line
        try:
            data, self._at = _decode(self._text, start)
        except json.JSONDecodeError as error:
            self._malformed(error)
        except _NoNumber as number:
            refuse(line, f"{number} isn't valid in JSON. Replace it with null or a string")
        except RecursionError:
            refuse(line, "the value is nested too deeply. Flatten it, or store it as a string")
        except ValueError:
            refuse(line, "a number is out of range. Put it in quotes to store it as a string")
        return Value(data, self._text[start : self._at], line)

    def values(self) -> Iterator[Value]:
        """Yield all remaining values. For a top-level array, yield each of its elements instead."""
        while first := self.peek():
            if first == "[":
                yield from (self.value() for _ in self._items("[", "]"))
            else:
                yield self.value()

    def names(self) -> Iterator[str]:
        """Yield the field names of the next object. The caller must read each field's value."""
        for _ in self._items("{", "}"):
            if self.peek() != '"':
                self._unexpected("a name in double quotes")
            name: str = self.value().data
            self._expect(":")
            yield name

    def _items(self, opening: str, closing: str) -> Iterator[None]:
        self._expect(opening)
        if self.peek() == closing:
            self._at += 1
            return
        yield
        while self._expect(",", closing) == ",":
            yield

    def _expect(self, *marks: str) -> str:
        if (found := self.peek()) not in marks:
            self._unexpected(" or ".join(f"`{mark}`" for mark in marks))
        self._at += 1
        return found

    def _malformed(self, error: json.JSONDecodeError) -> NoReturn:
        cut = error.msg.startswith("Unterminated") or error.pos > len(self._text) - _TOKEN_LENGTH
        if cut and not self._ended:
            refuse(
                self.line,
                f"the value has more than {MAX_TEXT_SIZE:,} characters. Check for a missing closing"
                " quote or bracket, or split the value into several keys",
            )
        if error.msg.startswith("Unterminated"):
            refuse(self.line, f"the file ends in the middle of a string. {INCOMPLETE}")
        # If a line is missing its closing bracket, the error is detected only on the next line. So
        # also report the line on which the value began.
        began, self._at = self.line, error.pos
        where = "" if began == self.line else f", in the value that begins at line {began}"
        self._invalid(error.msg[0].lower() + error.msg[1:].removesuffix(" at"), where)

    def _unexpected(self, wanted: str) -> NoReturn:
        self._invalid(f"expecting {wanted}")

    def _invalid(self, problem: str, where: str = "") -> NoReturn:
        found = self._text[self._at : self._at + 20]
        if not found:
            refuse(self.line, f"the file ends unexpectedly{where}. {INCOMPLETE}")
        if found.startswith(("//", "/*", "#")):
            problem = "comments aren't allowed"
        elif found[0] in ",]}" and self._text[: self._at + 1].rstrip("]} \t\r\n").endswith(","):
            problem = "there is an extra comma"
        shown = found[0] + found[1:].partition("\n")[0]
        refuse(self.line, f"invalid JSON at {shown!r}{where} ({problem})", UnknownFormat)

    def _fill(self) -> None:
        """Discard the consumed text, and fill the buffer to at least `2 * MAX_TEXT_SIZE`
        characters.

        Reading stops earlier at the end of the file.
        """
        self._line, self._counted = self.line, 0
        texts = [self._text[self._at :]]
        size = len(texts[0])
        for part in self._parts:
            texts.append(part)
            size += len(part)
            if size >= 2 * MAX_TEXT_SIZE:
                break
        else:
            self._ended = True
        self._text, self._at = "".join(texts), 0
