"""Writes the entries of an import to a running node, in batches."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby
from typing import Final, cast

from gossip.core.replication.owned_keys import owner_of
from gossip.core.wire.encoding import encode_entry
from gossip.transfer.plan import ImportPlan, Progress
from gossipnode.client import (
    Client,
    ClientError,
    ConditionFailed,
    Copies,
    Refused,
    Unavailable,
    Unconfirmed,
    Write,
    in_batches,
)

_MAX_TTL: Final = 3_155_760_000
"""The longest TTL that a node accepts, in seconds (100 years)."""


class Sender:
    """Sends the entries of a plan in the order of their keys, and tracks the progress."""

    def __init__(self, client: Client, plan: ImportPlan, copies: Copies | None) -> None:
        self._client = client
        self._plan = plan
        self._copies = copies
        self._progress = Progress("imported", len(plan.spool))
        self._done = 0
        self._last = ""
        """The last key, in sort order, that the node has acknowledged."""
        self._in_flight = 0
        """The number of entries in the request that is waiting for its response."""
        self.unconfirmed: Unconfirmed | None = None
        """The latest error for a batch that was written, but has too few copies."""

    def send_all(self) -> int:
        """Send the plan's entries, and return how many of them the node has written."""
        return self._merge() if self._plan.merges else self._write()

    def describe_failure(self, error: BaseException) -> str:
        """Return a message that says how much was imported before this error."""
        count, sentences = f"{self._in_flight:,}", []
        if self._done:
            total = len(self._plan.spool)
            sentences.append(
                f"Imported {self._done:,} of {total:,} entries, up to the key {self._last!r}."
            )
        batch = f"The next {count}" if self._done else f"The first {count} entries"
        wrote_nothing = isinstance(error, ClientError) and error.effect == "none"
        if self.unconfirmed:
            sentences.append("Too few other nodes confirmed some of them.")
        if self._in_flight and not wrote_nothing:
            sentences.append(f"{batch} may have been written.")
        if not sentences:
            return "Nothing was imported."
        return " ".join([*sentences, "Run the same command again to complete the import."])

    def _merge(self) -> int:
        newer = 0
        for lines in in_batches(map(encode_entry, self._plan.spool)):
            self._in_flight = len(lines)
            with self._deferring_unconfirmed():
                newer += self._client.merge(lines, copies=self._copies)
            self._acknowledge(json.loads(lines[-1])["key"])
        return newer

    def _write(self) -> int:
        # A key that starts with `@NODE_ID/` may be writable only by that node, its owner. Send each
        # owner's keys separately, because one rejected key fails the whole batch.
        for owner, writes in groupby(self._writes(), lambda write: owner_of(write.key)):
            try:
                for batch in in_batches(writes):
                    self._write_batch(batch)
            except Refused as error:
                if owner is None or error.reason != "owner":
                    raise
                self._plan.drop_owned(owner)
                self._in_flight = 0
        return self._done

    def _write_batch(self, batch: list[Write]) -> None:
        while batch:
            self._in_flight = len(batch)
            try:
                with self._deferring_unconfirmed():
                    self._client.batch(batch, copies=self._copies)
            except (ConditionFailed, Unavailable) as error:
                rest = [write for write in batch if write.key != error.key]
                if len(rest) == len(batch):
                    raise
                if isinstance(error, ConditionFailed):
                    # Someone else wrote this key after we compared the values, so keep their value.
                    self._plan.keep(cast("str", error.key))
                elif error.reason == "damaged":
                    # The node's copy of this key is corrupt. `compare_values` may have missed
                    # that, because the node leaves corrupt keys out of its listings.
                    self._plan.note_damaged(cast("str", error.key))
                else:
                    raise
                batch, self._in_flight = rest, 0
            else:
                self._acknowledge(batch[-1].key)
                return

    def _writes(self) -> Iterator[Write]:
        if_version = None if self._plan.options.overwrite else 0
        for entry in self._plan.spool:
            ttl = None
            if entry.expires_at is not None:
                ttl = min(entry.expires_at / 1_000 - time.time(), _MAX_TTL)
            if ttl is None or ttl > 0:
                yield Write(entry.key, entry.data, ttl=ttl, if_version=if_version)
            else:
                self._plan.drop_ended(entry.key)

    @contextmanager
    def _deferring_unconfirmed(self) -> Iterator[None]:
        """Save an `Unconfirmed` error for later, so that a missing node can't halt the import."""
        try:
            yield
        except Unconfirmed as error:
            self.unconfirmed = error

    def _acknowledge(self, last: str) -> None:
        self._done, self._in_flight, self._last = self._done + self._in_flight, 0, last
        self._progress.at(self._done)
