"""Requests with many keys: batches, deletes by prefix, and exports. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

import httpx2

from gossipnode.client.arguments import checked_text, json_number
from gossipnode.client.endpoints import (
    FIRST,
    Call,
    KeyPage,
    checked_key,
    copies_option,
    json_text,
    page,
    required_version,
    stored_value,
)
from gossipnode.client.errors import (
    BadRequest,
    ClientError,
    Unavailable,
    Unconfirmed,
    UnexpectedAnswer,
    with_hint,
)
from gossipnode.client.models import Change, Copies, Write
from gossipnode.client.responses import CHECK_URL, STALE, fields, require_route
from gossipnode.client.sse import MAX_TEXT_SIZE

MAX_KEYS: Final = 1_000
"""The maximum number of keys in a batch."""
MAX_BATCH_BYTES: Final = 1_048_576
"""The maximum size of a batch's request body, in bytes."""
_MAX_ITEM_BYTES: Final = MAX_BATCH_BYTES - len(b'{"entries":[],"copies":999999999}')


def in_batches[Item: (Write, bytes)](items: Iterable[Item]) -> Iterator[list[Item]]:
    """Split writes or export lines into lists that each fit in one request.

    The order is preserved. A batch can't contain the same key twice, so a second `Write` for a key
    starts a new list. Each list is a separate transaction when you send it.

    Args:
        items: `Write` objects for `batch`, or lines of an export for `merge`.

    Yields:
        Lists of up to 1,000 items, with a total size of up to 1 MiB. A single item that is larger
        than that gets its own list, which `batch` or `merge` will reject.

    Raises:
        BadRequest: If a `Write` can't be encoded, for example because its value isn't valid JSON.

    Examples:
        >>> from gossipnode.client import Client, Write, in_batches
        >>> writes = [Write(f"squares/{n}", n * n) for n in range(1500)]
        >>> with Client("http://localhost:3001") as node:
        ...     for batch in in_batches(writes):
        ...         print(len(node.batch(batch)))
        1000
        500
    """
    found: list[Item] = []
    keys: set[str] = set()
    size = 0
    for item in items:
        key, length = _measure(item)
        if found and (len(found) == MAX_KEYS or size + length > _MAX_ITEM_BYTES or key in keys):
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

    def read(response: httpx2.Response) -> list[Change]:
        return [
            Change(
                write.key,
                None if write.delete else stored_value(text),
                payload["version"],
                payload.get("expiresAt"),
                write.delete,
            )
            for write, text, payload in zip(
                writes, texts, _fields(response)["results"], strict=True
            )
        ]

    texts = [_write_text(write) for write in writes]
    body = _body(b"writes", texts, copies)
    only = FIRST if any(write.if_version is not None or write.only_if for write in writes) else None
    return Call(read, "POST", "gossip/batch", body=body, only=only, copies=copies)


def merge(lines: Sequence[bytes], copies: Copies | None = None) -> Call[int]:
    """Build the request that merges the lines of an export.

    Its result is the number of entries that were newer than the node's own.
    """

    def read(response: httpx2.Response) -> int:
        newer: int = _fields(response)["newer"]
        return newer

    return Call(read, "POST", "gossip/batch", body=_body(b"entries", lines, copies), copies=copies)


def empty(copies: Copies | None, *, merges: bool) -> Call[Any]:
    """Build an empty batch or merge, for which the node still checks the token and `copies`."""
    return merge((), copies) if merges else batch((), copies)


class Checked(NamedTuple):
    """The result of asking a node whether keys could be written."""

    foreign: list[str]
    """The keys that only another node may write."""
    signatures_required: bool
    """Whether `merge` requires the owner's signature on each key that belongs to a node."""


def check(keys: Sequence[bytes]) -> Call[Checked]:
    """Build the request that asks whether the client may write these JSON-encoded keys."""

    def read(response: httpx2.Response) -> Checked:
        found = _fields(response)
        return Checked(found["foreign"], found["signaturesRequired"])

    return Call(read, "POST", "gossip/batch", body=_body(b"check", keys, None))


def checked_prefix(prefix: str) -> str:
    """Return the prefix as text, or raise `BadRequest` if it is empty."""
    if not (text := checked_text("prefix", prefix)):
        raise BadRequest("The prefix is empty, so it would delete every key. Use a longer prefix.")
    return text


class PrefixDeletion:
    """Plans the requests that delete all keys with a prefix.

    Until `call` is `None`, send it and pass its result to `take`, both inside a `step()` block.
    """

    def __init__(self, prefix: str, copies: Copies | None, *, dry_run: bool = False) -> None:
        self.count = 0
        """The number of keys deleted so far. In a dry run, the number that would be deleted."""
        self._in_flight: list[bytes] = []
        """The deletes that `call` contains. The list is empty if `call` only lists keys."""
        self._has_written = False
        self._unconfirmed: Unconfirmed | None = None
        self._copies = copies
        self._dry_run = dry_run
        self._listed: list[bytes] = []
        """The encoded deletes of the keys that were listed, but haven't been deleted yet."""
        self._next_page: Call[KeyPage] | None = page(checked_prefix(prefix))
        self.check = check([json_text(checked_prefix(prefix))])
        """The request that fails unless the token may write every key with the prefix."""
        self._is_checked = False
        self.call: Call[Any] | None = self._next_page
        """The next request; None at the end."""

    @contextmanager
    def step(self) -> Iterator[None]:
        """Make the errors of one request describe the whole deletion.

        An unconfirmed batch was still deleted, so `Unconfirmed` is raised only after the last
        request. Any other error has an unknown `effect` if some of the keys have been deleted.
        """
        try:
            yield
        except ClientError as error:
            if not (isinstance(error, Unconfirmed) and self._in_flight):
                if self._has_written:
                    error.effect = "unknown"
                raise
            if self._unconfirmed is None or error.copies < self._unconfirmed.copies:
                self._unconfirmed = error
            self._note_deleted(len(self._in_flight))
            self._plan_next_call()
        if self.call is None and self._unconfirmed is not None:
            raise self._unconfirmed

    def take(self, result: KeyPage | Checked | int) -> None:
        """Process the result of `call`, and set `call` to the next request."""
        if isinstance(result, Checked):
            self._is_checked = True
        elif isinstance(result, KeyPage):
            self._next_page = result.next
            # A token's scope can shrink between two pages, so check a scoped token after each.
            self._is_checked &= result.readable is None
            if self._dry_run:
                self.count += len(result.entries)
            else:
                self._listed += [_write_text(Write(e.key, delete=True)) for e in result.entries]
        else:
            self._note_deleted(result)
        self._plan_next_call()

    def _note_deleted(self, count: int) -> None:
        self._has_written = True
        self.count += count
        del self._listed[: len(self._in_flight)]

    def _plan_next_call(self) -> None:
        if not self._is_checked:
            self.call = self.check
        elif self._listed and (self._next_page is None or len(self._listed) >= MAX_KEYS):
            self._in_flight = next(in_batches(self._listed))
            self.call = _deletes(self._in_flight, self._copies)
        else:
            self._in_flight, self.call = [], self._next_page


class Export:
    """Splits the response to an export request into lines."""

    def __init__(self, prefix: str, *, partial: bool = False) -> None:
        self.has_begun = False
        """Whether the caller has received a line. After that, the export can't fail over."""
        self.stale: str | None = None
        """The response's `Gossip-Stale` header, which says why the data may be out of date."""
        prefix = checked_text("prefix", prefix)
        self._query = {"prefix": prefix} | ({"partial": "true"} if partial else {})
        self._rest = self._last = b""

    def request(self) -> dict[str, Any]:
        """Return the keyword arguments that httpx2 needs to build this request."""
        self._rest = b""
        return {"method": "GET", "url": "gossip/export", "params": self._query}

    def check(self, response: httpx2.Response) -> None:
        """Raise `ClientError` if the request failed.

        If the status is an error, the caller must have read the body already.
        """
        if not response.is_success:
            require_route(response, "export by URL")
            fields(response)
        self.stale = response.headers.get(STALE)

    def lines(self, received: bytes) -> list[bytes]:
        """Add a chunk of the response, and return the lines that it completes, with line breaks."""
        *lines, self._rest = (self._rest + received).split(b"\n")
        if len(self._rest) > MAX_TEXT_SIZE:
            error = UnexpectedAnswer("The export has a line that is too long to be a valid entry.")
            raise with_hint(error, CHECK_URL)
        if lines and not self.has_begun:
            if b'"gossipnode-state"' not in lines[0]:
                error = UnexpectedAnswer("The server's response isn't an export from a node.")
                raise with_hint(error, CHECK_URL)
            self.has_begun = True
        if lines:
            self._last = lines[-1]
        return [line + b"\n" for line in lines]

    def finish(self) -> None:
        """Raise `Unavailable` if the response has ended before the last line of an export."""
        if self._rest or not self._last.startswith(b'{"entries":'):
            error = Unavailable("The export is incomplete, because the response ended early.")
            raise with_hint(error, "Check the node's log, and then run the export again.")


def _deletes(texts: Sequence[bytes], copies: Copies | None) -> Call[int]:
    """Build a batch of encoded deletes. Its result is the number of keys that existed."""

    def read(response: httpx2.Response) -> int:
        results = zip(texts, _fields(response)["results"], strict=True)
        return sum(bool(payload["version"]) for _, payload in results)

    return Call(read, "POST", "gossip/batch", body=_body(b"writes", texts, copies), copies=copies)


def _measure(item: Write | bytes) -> tuple[str | None, int]:
    """Return the item's key, if it is a `Write`, and its encoded size including the comma."""
    if isinstance(item, bytes):
        return None, len(item) + 1
    text = _write_text(item)
    return item.key, len(text) + 1


def _write_text(write: Write) -> bytes:
    # Don't check the class, because any object with the attributes of a `Write` works.
    if not hasattr(write, "key"):
        raise BadRequest(
            f"Each item of a batch must be a Write, but one has the type {type(write).__name__}."
            " Pass a list of Write(key, value) objects. To convert a dictionary, use"
            " [Write(key, value) for key, value in data.items()]."
        )
    payload: dict[str, object] = {"key": checked_key(write.key)}
    if not write.delete:
        payload["value"] = write.value
    elif write.value is None:
        payload["delete"] = True
    else:
        raise BadRequest(
            f"The Write for {write.key!r} has both a value and delete=True. Pass only one of them.",
            key=write.key,
        )
    try:
        version = json_number("if_version", required_version(write.only_if, write.if_version))
        options = {"ttl": json_number("ttl", write.ttl), "ifVersion": version}
        return json_text(
            payload | {name: each for name, each in options.items() if each is not None}
        )
    except BadRequest as error:
        raise BadRequest(f"{write.key!r}: {error}", key=write.key) from error


def _body(name: bytes, items: Sequence[bytes], copies: Copies | None) -> bytes:
    option = b',"copies":%b' % json_text(copies) if copies_option(copies) else b""
    body = b'{"%b":[%b]%b}' % (name, b",".join(item.strip() for item in items), option)
    if len(items) > MAX_KEYS or len(body) > MAX_BATCH_BYTES:
        raise BadRequest(
            f"A batch can have at most {MAX_KEYS:,} keys and {MAX_BATCH_BYTES:,} bytes, but this"
            f" one has {len(items):,} keys and {len(body):,} bytes. Split it with in_batches()."
        )
    return body


def _fields(response: httpx2.Response) -> dict[str, Any]:
    require_route(response, "accept batches")
    if response.status_code == 413 and b'"reason"' not in response.content:
        error = BadRequest("A proxy in front of the node rejected the batch as too large.")
        raise with_hint(error, "Raise the proxy's limit for request bodies to at least 1 MiB.")
    return fields(response)
