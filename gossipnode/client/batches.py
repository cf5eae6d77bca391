"""Requests with many keys: batches, deletes by prefix, and exports. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeVar

import httpx

from gossipnode.client.endpoints import (
    FIRST,
    Call,
    KeyPage,
    checked_key,
    copies_option,
    json_text,
    page,
    required_version,
)
from gossipnode.client.errors import BadRequest, Unavailable, UnexpectedAnswer
from gossipnode.client.models import Change, Copies, Write
from gossipnode.client.responses import STALE, fields, not_caught_up, require_route
from gossipnode.client.sse import LONGEST

KEYS: Final = 1_000
"""Keys that a node takes in one batch."""
BYTES: Final = 1_048_576
"""Bytes of the largest body that a node takes for a batch."""
_MAX_ITEM_BYTES: Final = BYTES - len(b'{"entries":[],"copies":999999999}')

Item = TypeVar("Item", Write, bytes)


def in_batches(items: Iterable[Item]) -> Iterator[list[Item]]:
    """Cut writes for `batch`, or lines for `merge`, into lists that each fit into one request.

    The order stays. A second write of a key begins a new list. Raises `BadRequest`.
    """
    found: list[Item] = []
    keys: set[str] = set()
    size = 0
    for item in items:
        key, length = _measure(item)
        if found and (len(found) == KEYS or size + length > _MAX_ITEM_BYTES or key in keys):
            yield found
            found, keys, size = [], set(), 0
        found.append(item)
        size += length
        if key is not None:
            keys.add(key)
    if found:
        yield found


def batch(writes: Sequence[Write], copies: Copies | None = None) -> Call[list[Change]]:
    """Write and delete keys in one commit."""

    def read(response: httpx.Response) -> list[Change]:
        return [
            Change(
                write.key, write.value, payload["version"], payload.get("expiresAt"), write.delete
            )
            for write, payload in zip(writes, _fields(response)["results"], strict=True)
        ]

    body = _body(b"writes", [_write_text(write) for write in writes], copies)
    only = FIRST if any(write.if_version is not None or write.only_if for write in writes) else None
    return Call(read, "POST", "gossip/batch", body=body, only=only, copies=copies)


def merge(lines: Sequence[bytes], copies: Copies | None = None) -> Call[int]:
    """Merge entries of an export; the result is the number of those that were newer."""

    def read(response: httpx.Response) -> int:
        newer: int = _fields(response)["newer"]
        return newer

    return Call(read, "POST", "gossip/batch", body=_body(b"entries", lines, copies), copies=copies)


def empty(copies: Copies | None, *, merges: bool) -> Call[Any]:
    """Write or merge nothing. The node checks token and copies all the same."""
    return merge((), copies) if merges else batch((), copies)


class Checked(NamedTuple):
    """What a node has found out about keys, without writing them."""

    foreign: list[str]
    """The keys that only another node may write."""
    signatures_required: bool
    """Whether a merge needs the owner's signature on each entry of an owned key."""


def check(keys: Sequence[bytes]) -> Call[Checked | None]:
    """Check keys, given as JSON, against the token's scope. None: the node is too old for that."""

    def read(response: httpx.Response) -> Checked | None:
        if response.status_code == 400 and "unknown field `check`" in response.text:
            return None
        found = _fields(response)
        return Checked(found["foreign"], found["signaturesRequired"])

    return Call(read, "POST", "gossip/batch", body=_body(b"check", keys, None))


def checked_prefix(prefix: str) -> str:
    """Return the prefix of keys to delete. Raises `BadRequest`."""
    if not prefix:
        raise BadRequest("the prefix is empty: that would delete every key")
    return prefix


class PrefixDeletion:
    """Deletes the keys with a prefix. Make each `call`, and pass its result to `take`."""

    def __init__(self, prefix: str, copies: Copies | None, *, dry_run: bool = False) -> None:
        self.count = 0
        """Keys that are deleted so far, or would be in a dry run."""
        self.in_flight: list[Write] = []
        """The deletes of `call`; none if that lists keys."""
        self._copies = copies
        self._dry_run = dry_run
        self._listed: list[Write] = []
        self._next_page: Call[KeyPage] | None = page(checked_prefix(prefix))
        self.call: Call[Any] | None = self._next_page
        """The next request; None at the end."""

    def take(self, result: KeyPage | list[Change]) -> None:
        """Count the result of `call`, and set the next one."""
        if not isinstance(result, KeyPage):
            self.count += sum(bool(change.version) for change in result)
            del self._listed[: len(result)]
        elif self._dry_run:
            self._next_page = result.next
            self.count += len(result.entries())
        else:
            self._next_page = result.next
            self._listed += [Write(entry.key, delete=True) for entry in result.entries()]
        if self._listed and (self._next_page is None or len(self._listed) >= KEYS):
            self.in_flight = next(in_batches(self._listed))
            self.call = batch(self.in_flight, self._copies)
        else:
            self.in_flight, self.call = [], self._next_page


class Export:
    """Splits the response to an export request into lines."""

    def __init__(self, prefix: str, *, partial: bool = False) -> None:
        self.has_begun = False
        """Whether the caller has got a line, so that no other node can take over."""
        self._query = {"prefix": prefix} | ({"partial": "true"} if partial else {})
        self._rest = self._last = b""

    def request(self) -> dict[str, Any]:
        """Return the arguments of `build_request` of an `httpx` client."""
        self._rest = b""
        return {"method": "GET", "url": "gossip/export", "params": self._query}

    def check(self, response: httpx.Response) -> None:
        """Raise `ClientError` for a response that is no success, whose body has been read."""
        if not response.is_success:
            require_route(response, "export by URL")
            fields(response)
        # An older node exports whatever it has.
        mark = response.headers.get(STALE)
        if mark in {"provisional", "behind"} and "partial" not in self._query:
            raise not_caught_up(mark)

    def lines(self, received: bytes) -> list[bytes]:
        """Return the lines that are complete by now, each with its line break."""
        *lines, self._rest = (self._rest + received).split(b"\n")
        if len(self._rest) > LONGEST:
            raise UnexpectedAnswer("the node sends a line without an end")
        if lines and not self.has_begun:
            if b'"gossipnode-state"' not in lines[0]:
                raise UnexpectedAnswer("the server sends no export of a node")
            self.has_begun = True
        if lines:
            self._last = lines[-1]
        return [line + b"\n" for line in lines]

    def finish(self) -> None:
        """Raise `Unavailable` if the response has ended before the last line of an export."""
        if self._rest or not self._last.startswith(b'{"entries":'):
            raise Unavailable("the export ends before its last line")


def _measure(item: Write | bytes) -> tuple[str | None, int]:
    """Return the key of a write, and the bytes that an item takes in a body, with its comma."""
    if isinstance(item, bytes):
        return None, len(item) + 1
    return item.key, len(_write_text(item)) + 1


def _write_text(write: Write) -> bytes:
    payload: dict[str, object] = {"key": checked_key(write.key)}
    if not write.delete:
        payload["value"] = write.value
    elif write.value is None:
        payload["delete"] = True
    else:
        raise BadRequest(f"{write.key!r}: a delete has no value", key=write.key)
    try:
        options = {"ttl": write.ttl, "ifVersion": required_version(write.only_if, write.if_version)}
        return json_text(
            payload | {name: each for name, each in options.items() if each is not None}
        )
    except BadRequest as error:
        raise BadRequest(f"{write.key!r}: {error}", key=write.key) from error


def _body(name: bytes, items: Sequence[bytes], copies: Copies | None) -> bytes:
    option = b',"copies":%b' % json_text(copies) if copies_option(copies) else b""
    body = b'{"%b":[%b]%b}' % (name, b",".join(item.strip() for item in items), option)
    if len(items) > KEYS or len(body) > BYTES:
        raise BadRequest(
            f"a batch has at most {KEYS:,} keys and {BYTES:,} bytes,"
            f" not {len(items):,} and {len(body):,}: `in_batches` cuts it"
        )
    return body


def _fields(response: httpx.Response) -> dict[str, Any]:
    require_route(response, "take batches")
    try:
        return fields(response)
    except BadRequest as error:
        # An older node refuses a large body before it looks at the path.
        if response.status_code == 413 and error.key is None:
            hint = "the node is too old for batches, or a proxy allows less than 1 MiB"
            raise BadRequest(f"{error}: {hint}") from None
        raise
