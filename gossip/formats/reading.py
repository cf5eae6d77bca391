"""Reads the entries of a file in any `Format`, and checks them against a node's limits.

Only entries from an export keep their versions. Entries from other formats get the placeholder
version 1, and receive their real version when they are written.
"""

import json
import re
from base64 import b64decode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Any, NoReturn

import msgspec

from gossip.core import fields
from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import exact
from gossip.core.replica.entries import Entry
from gossip.core.wire.decoding import CAUSES
from gossip.core.wire.export_lines import NO_VALUE, check_names, decode_line, decode_members
from gossip.formats import export
from gossip.formats.detection import ACCEPTED_FORMATS, Format, recognize
from gossip.formats.json_scanner import (
    INCOMPLETE,
    ArchiveFault,
    Scanner,
    UnknownFormat,
    Value,
    refuse,
)

type NumberedEntry = tuple[int, Entry]
"""The number of the line on which an entry begins, and the entry."""

_CHECK_FORMAT = "Check that --format matches the file"

_has_surrogate = re.compile(r"[\ud800-\udfff]").search


class Reader:
    """Iterates over a file's entries whose keys begin with `prefix`.

    Raises `ArchiveFault` if the file is malformed, or if one of those entries is invalid.
    """

    def __init__(
        self,
        parts: Iterable[str],
        limits: Limits,
        latest: int,
        *,
        known: Format | None = None,
        prefix: str = "",
    ) -> None:
        """Prepare to read the file, and detect its format unless `known` specifies it.

        `latest` is the highest version to accept for an entry in an export file.
        """
        self._scanner = Scanner(parts)
        self._limits = limits
        self._latest = latest
        self._prefix = prefix
        if not self._scanner.peek():
            raise ArchiveFault("The input is empty. Check the command that produced it")
        with _listing_accepted_formats():
            self.format = known or recognize(self._scanner)
        self.left_out = Counter[str]()
        """Counts what was skipped because it can't be imported: Consul's folders and flags."""

    def __iter__(self) -> Iterator[NumberedEntry]:
        read = {
            Format.EXPORT: self._export,
            Format.LIST: self._list,
            Format.OBJECT: self._object,
            Format.DATA: self._data,
            Format.STATE: self._state,
            Format.CONSUL: self._consul,
        }
        entries = read[self.format]()
        # If the first item isn't an entry at all, list the accepted formats in the error, because
        # the detected format may be wrong. For example, the output of `dumpdata` and a TOML file
        # that starts with `[section]` are both mistaken for a list of entries. Errors in later
        # entries omit the formats, which would only distract once the format is known to be right.
        with _listing_accepted_formats():
            first = list(islice(entries, 1))
        yield from first
        yield from entries

    # One reading method for each file format

    def _export(self) -> Iterator[NumberedEntry]:
        values = self._scanner.values()
        _check_first(next(values, None))
        count = 0
        for item in values:
            if _is_last(item):
                _check_last(item, count, values)
                return
            count += 1
            if self._wants(key := _key(_object(item), item.line), item.line):
                yield item.line, self._versioned(key, item)
        raise ArchiveFault(
            f"The export ends unexpectedly after {count} entries. A complete export ends with a"
            " line that states the number of entries, which should be on line"
            f" {self._scanner.line}. {INCOMPLETE}"
        )

    def _list(self) -> Iterator[NumberedEntry]:
        for item in self._scanner.values():
            if _is_last(item):
                refuse(
                    item.line,
                    "this is the last line of an export, but the export's first line is missing."
                    " Restore the first line, or remove this one",
                )
            if self._wants(key := _key(_object(item), item.line), item.line):
                _checked(item, key, check_names, item.data, strict=True)
                if "value" not in item.data and item.data.get("deleted") is not True:
                    _refuse_key(item, key, NO_VALUE)
                yield item.line, self._described(key, item)

    def _object(self) -> Iterator[NumberedEntry]:
        yield from self._members()
        if self._scanner.peek():
            refuse(
                self._scanner.line,
                "there is more text after the end of the JSON object. Put all keys into one object",
            )

    def _data(self) -> Iterator[NumberedEntry]:
        # The file may contain several responses in a row, one for each page of results.
        while self._scanner.peek():
            for _ in self._wanted_fields("data"):
                yield from self._members()

    def _state(self) -> Iterator[NumberedEntry]:
        while self._scanner.peek():
            yield from self._state_object()

    def _consul(self) -> Iterator[NumberedEntry]:
        for item in self._scanner.values():
            # Consul's HTTP API has the same fields as `consul kv export`, but capitalized.
            pair = {name.lower(): value for name, value in _object(item).items()}
            if not self._wants(key := _key(pair, item.line), item.line):
                continue
            text = _consul_text(key, pair, item)
            _fields(key, item)
            if key.endswith("/") and not text:
                self.left_out["folders"] += 1
                continue
            if pair.get("flags"):
                self.left_out["Consul flags"] += 1
            yield item.line, Entry(key, 1, self._value(key, item, msgspec.json.encode(text)))

    # Helpers that read one part of a file

    def _members(self) -> Iterator[NumberedEntry]:
        for key in self._scanner.names():
            item = self._scanner.value()
            if self._wants(key, item.line):
                yield item.line, Entry(key, 1, self._value(key, item, item.text.encode()))

    def _state_object(self) -> Iterator[NumberedEntry]:
        """Read a `/gossip/state` response, or just the object in its `state` field."""
        for name in self._wanted_fields("data", "state"):
            if name == "state":
                for _ in self._wanted_fields("data"):
                    yield from self._state_members()
            else:
                yield from self._state_members()

    def _state_members(self) -> Iterator[NumberedEntry]:
        for key in self._scanner.names():
            item = self._scanner.value()
            if self._wants(key, item.line):
                if not _object(item).keys() & {"value", "version"}:
                    _refuse_key(
                        item,
                        key,
                        "the entry has neither `value` nor `version`",
                        "Add a `value` field",
                    )
                _checked(item, key, check_names, item.data, strict=False)
                yield item.line, self._described(key, item)

    def _wanted_fields(self, *wanted: str) -> Iterator[str]:
        """Step through the next object, and yield the name of each field that is in `wanted`.

        The caller must then read that field's value. Raises `ArchiveFault` if there is no such
        field, or if its value isn't an object.
        """
        scanner, found = self._scanner, False
        scanner.peek()
        line = scanner.line
        for name in scanner.names():
            if name not in wanted:
                scanner.value()
            elif scanner.peek() == "{":
                found = True
                yield name
            else:
                refuse(
                    scanner.line, f"`{name}` must be an object of keys and values. {_CHECK_FORMAT}"
                )
        if not found:
            refuse(line, f"the object has no `{wanted[-1]}` field. {_CHECK_FORMAT}")

    # Helpers that validate and build a single entry

    def _wants(self, key: str, line: int) -> bool:
        if not key.startswith(self._prefix):
            return False
        if _has_surrogate(key) or not fields.is_text(key, self._limits.key):
            refuse(
                line,
                f"the key {key[:40]!r} must be 1 to {self._limits.key} bytes of valid UTF-8. Rename"
                " or remove it",
            )
        return True

    def _versioned(self, key: str, item: Value) -> Entry:
        entry = _checked(item, key, decode_line, item.text.encode(), self._limits)
        if entry.version > self._latest:
            problem = f"version {entry.version} is too far ahead of this machine's clock"
            _refuse_key(item, key, problem, "Check the clocks here and on the exporting node")
        return entry

    def _described(self, key: str, item: Value) -> Entry:
        """Build an entry from the `value` and `expiresAt` fields of a JSON object.

        Return a tombstone if the object has no `value`, or has `"deleted": true`.
        """
        if "value" not in item.data or item.data.get("deleted") is True:
            return Entry(key, 1, None)
        given = item.data.get("expiresAt")
        expires_at = None if given is None else fields.integer(given)
        if given is not None and expires_at is None:
            _refuse_key(item, key, CAUSES["expiry"])
        return Entry(key, 1, self._value(key, item, bytes(_fields(key, item)["value"])), expires_at)

    def _value(self, key: str, item: Value, text: bytes) -> bytes:
        return _checked(item, key, exact, text, self._limits)


@contextmanager
def _listing_accepted_formats() -> Iterator[None]:
    """Add the list of accepted formats to the message of an `UnknownFormat` error."""
    try:
        yield
    except UnknownFormat as fault:
        raise UnknownFormat(f"{fault}. {ACCEPTED_FORMATS}") from None


def _object(item: Value) -> dict[str, Any]:
    if not isinstance(item.data, dict):
        refuse(item.line, f"an entry must be a JSON object, not {item.text[:20]!r}", UnknownFormat)
    return item.data


def _key(entry: dict[str, Any], line: int) -> str:
    if not isinstance(key := entry.get("key"), str):
        refuse(line, "the entry needs a `key` field that is a string", UnknownFormat)
    return key


def _check_first(first: Value | None) -> None:
    if first is None or _object(first).get("format") != export.FORMAT:
        raise ArchiveFault(f"The file doesn't begin with an export header line. {_CHECK_FORMAT}")
    if (release := first.data.get("release")) != export.RELEASE:
        shown = json.dumps(release)[:20]
        raise ArchiveFault(
            f"The file uses export format version {shown}, but only version {export.RELEASE} is"
            " supported. Import it with the gossipnode release that exported it"
        )


def _is_last(item: Value) -> bool:
    return isinstance(item.data, dict) and item.data.keys() == {"entries"}


def _check_last(last: Value, count: int, rest: Iterator[Value]) -> None:
    if (said := last.data["entries"]) != count:
        refuse(
            last.line,
            f"the export has {count} entries, but the count on this line is"
            f" {json.dumps(said)[:20]}. If you edited the file, correct the count. Otherwise,"
            " export the keys again",
        )
    for item in rest:
        refuse(
            item.line,
            "there is more text after the export's last line. Import each export separately",
        )


def _checked[**P, T](
    item: Value, key: str, check: Callable[P, T], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Call `check`. If it raises `EntryFault`, refuse the entry and report its line and key."""
    try:
        return check(*args, **kwargs)
    except EntryFault as fault:
        _refuse_key(item, key, str(fault))


def _fields(key: str, item: Value) -> dict[str, msgspec.Raw]:
    """Return the JSON text of each field of an entry, and refuse an entry that repeats one."""
    return _checked(item, key, decode_members, item.text.encode())


def _consul_text(key: str, pair: dict[str, Any], item: Value) -> str:
    """Decode the Base64 value of a Consul key-value pair, which must be UTF-8 text."""
    if "value" not in pair:
        _refuse_key(item, key, "the entry has no `value`", "Add a `value` field")
    try:
        return b64decode("" if pair["value"] is None else pair["value"], validate=True).decode()
    except UnicodeDecodeError:
        _refuse_key(
            item, key, "the value is binary, but a node can store only text", "Remove the entry"
        )
    except TypeError, ValueError:
        _refuse_key(
            item,
            key,
            "the value is not Base64",
            "If the file isn't from Consul, pass --format list",
        )


def _refuse_key(
    item: Value, key: str, problem: str, advice: str = "Correct or remove the entry"
) -> NoReturn:
    refuse(item.line, f"{problem} (key {key!r}). {advice}")
