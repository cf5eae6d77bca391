"""Detects a file's format from its first values, and raises an error if that is ambiguous."""

import re
from contextlib import suppress
from enum import StrEnum
from itertools import islice
from typing import Any, Final

from gossip.core.wire.export_lines import FIELDS
from gossip.formats.export import FORMAT
from gossip.formats.json_scanner import ArchiveFault, Scanner, UnknownFormat, refuse

ENTRY_FIELDS: Final = frozenset(FIELDS)
_MAX_NAMES: Final = 12
"""The maximum number of fields of the first JSON object to inspect when detecting the format.

Normally, only a plain mapping of keys to values (`Format.OBJECT`) has more.
"""

_is_base64 = re.compile(r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?").fullmatch


class Format(StrEnum):
    """The file formats that can be imported. The values are the choices of `--format`."""

    EXPORT = "export"
    LIST = "list"
    OBJECT = "object"
    DATA = "data"
    STATE = "state"
    CONSUL = "consul"


ACCEPTED_FORMATS: Final = (
    "The file must be JSON in one of these formats: a gossipnode export (export), entries"
    ' such as {"key": "a", "value": 1} (list), an object of keys and values (object), a saved'
    " response of /gossip/data (data) or /gossip/state (state), or the output of"
    " `consul kv export` (consul). Convert YAML, TOML, CSV and .env files to a JSON object first"
)


class _Unread(dict[str, Any]):
    """A placeholder for a value that is too long or too malformed to parse during detection."""


def recognize(scanner: Scanner) -> Format:
    """Detect the file's format without advancing the scanner.

    Raises `ArchiveFault` if the start of the file shows an unsupported or ambiguous format.
    """
    opening = scanner.peek()
    if opening not in {"[", "{"}:
        first = scanner.value()
        problem = f"expected a JSON object or array, not {first.text[:20]!r}"
        refuse(first.line, problem, UnknownFormat)
    return _of_array(scanner) if opening == "[" else _of_object(scanner)


def _of_array(scanner: Scanner) -> Format:
    first = None
    # Ignore a malformed first element during detection. `Reader` reports the error later, when it
    # reads the entries.
    with suppress(ArchiveFault, StopIteration):
        first = next(scanner.preview().values()).data
    if not isinstance(first, dict):
        return Format.LIST
    if first.get("format") == FORMAT:
        return Format.EXPORT
    if first.keys() & {"flags", "Flags"}:
        return Format.CONSUL
    return _list_unless_base64(first)


def _list_unless_base64(first: dict[str, Any]) -> Format:
    value = first.get("value")
    # Consul's HTTP API returns null as the value of a folder. Treat that as empty Base64.
    if value is None and str(first.get("key")).endswith("/"):
        value = ""
    if "version" not in first and isinstance(value, str) and _is_base64(value):
        raise ArchiveFault(
            "The file's values could be plain strings or Base64. Pass --format list to import them"
            " as they are, or --format consul to decode them"
        )
    return Format.LIST


def _of_object(scanner: Scanner) -> Format:
    first, alone = _first_object(scanner.preview())
    names = first.keys()
    if first.get("format") == FORMAT:
        return Format.EXPORT
    if names >= {"key", "flags", "value"} and not alone:
        return Format.CONSUL
    if "key" in names and (not alone or (names <= ENTRY_FIELDS and "version" in names)):
        return _list_unless_base64(first)
    if {"key", "value"} <= names <= ENTRY_FIELDS | {"flags"}:
        raise ArchiveFault(
            "The file could be either one entry or an object of several keys. Pass --format list or"
            " --format consul to import one entry, or --format object to import each field as a key"
        )
    if _is_of_etcd(first):
        raise UnknownFormat("The file looks like etcdctl output, which can't be imported")
    if _is_of_etcd_v2(first):
        raise UnknownFormat("The file looks like an etcd v2 API response, which can't be imported")
    return _of_response(first) or Format.OBJECT


def _is_of_etcd(first: dict[str, Any]) -> bool:
    header = first.get("header")
    # etcdctl omits `kvs` if no keys match, so also recognize its output by the header alone.
    has_header = isinstance(header, dict) and header.keys() >= {"cluster_id", "member_id"}
    return has_header or first.keys() >= {"header", "kvs"}


def _is_of_etcd_v2(first: dict[str, Any]) -> bool:
    if first.keys() == {"errorCode", "message", "cause", "index"}:
        return True
    has_names = first.keys() - {"prevNode"} == {"action", "node"}
    return has_names and isinstance(first["action"], str) and isinstance(first["node"], dict)


def _of_response(first: dict[str, Any]) -> Format | None:
    """Return the format if this is a saved `/gossip/data` or `/gossip/state` response."""
    success = first.get("success")
    if success is False and "message" in first:
        raise ArchiveFault(
            f"The file contains an error response from a node ({str(first['message'])[:200]!r})"
            " instead of keys. Fix that error, and download the data again"
        )
    for name, found in (("data", Format.DATA), ("state", Format.STATE)):
        # A node's response has `"success": true`. If a tool has sorted the fields, `success` comes
        # after the entries, which may be too long for the preview to get past. So also assume a
        # node's response if the preview couldn't parse the entries.
        is_response = success is True or isinstance(first.get(name), _Unread)
        if is_response and first.keys() - {"success"} == {name}:
            return found
    if first.keys() >= {"nodeId", "dataCount", "data"}:
        return Format.STATE
    return None


def _first_object(preview: Scanner) -> tuple[dict[str, Any], bool]:
    """Preview the next JSON object, and return `(fields, alone)`.

    `fields` has up to `_MAX_NAMES` of the object's fields. `alone` is False if the preview finds
    another object after this one, and True otherwise.
    """
    members: dict[str, Any] = {}
    with suppress(ArchiveFault):
        for name in islice(preview.names(), _MAX_NAMES):
            members[name] = _Unread()
            members[name] = preview.value().data
        return members, len(members) == _MAX_NAMES or preview.peek() != "{"
    return members, True
