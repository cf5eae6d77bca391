"""Implements `gossipnode import` and `export` through a running node's HTTP API."""

import json
import os
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain, groupby, takewhile
from typing import Final, cast

from gossip.core.errors import GossipError
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from gossip.core.replica.owned_keys import OWNED, forgery, is_forged, owner_of
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry
from gossip.formats.consul import is_ambiguous
from gossip.management.terminating import exit_at_sigterm
from gossip.management.transfer.files import (
    atomic_write,
    not_replaced,
    plan_import,
    require_match,
    would_replace,
    writer,
)
from gossip.management.transfer.options import STDIO, Options
from gossip.management.transfer.plan import ImportPlan, Progress
from gossip.utils.prefixes import warn_of_star
from gossipnode.cli.connection import node
from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.options import parsed_copies
from gossipnode.cli.output import print_stderr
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
from gossipnode.client.address import DEFAULT, URL
from gossipnode.client.batches import Checked, Export, check
from gossipnode.client.endpoints import json_text, page
from gossipnode.client.errors import as_sentence, with_hint

FEW: Final = 100
"""To find out which of an import's keys exist, look up each one if there are at most this many.
Listing their common prefix could return a million other keys.
"""
_MAX_TTL: Final = 3_155_760_000
"""The longest TTL that a node accepts, in seconds (100 years)."""


def transfer(name: str, given: Namespace) -> None:
    """Run `import` or `export` with these arguments."""
    warn_of_star(given.prefix, print_stderr)
    try:
        with exit_at_sigterm(), node(given.url, given.token) as client:
            if given.url is None:
                print_stderr(f"the node is {os.environ.get(URL, DEFAULT)}")
            if name == "export":
                print_stderr(_export(client, given.file, given.prefix))
            else:
                copies = parsed_copies(given.copies)
                with plan_import(given.file, Options.parsed(vars(given))) as plan:
                    print_stderr(_import(client, plan, copies))
    except GossipError as error:
        raise Failure(str(error), ExitCode.FAILED) from error
    except OSError as error:
        if given.file == STDIO or isinstance(error, BrokenPipeError):
            # Let the caller report errors on standard input and output.
            raise
        raise Failure(f"{given.file}: {error.strerror}", ExitCode.FAILED) from error


def _export(client: Client, file: str, prefix: str) -> str:
    """Export the node's data to a file, and return a summary.

    If the node is missing keys, this raises `Unavailable`. An existing file is then left unchanged,
    but a new file still receives the keys that the node has.
    """
    why, export = None, Export(prefix)
    try:
        lines = _prefetched(client._export(export))  # noqa: SLF001  # only this command needs the header
    except Unavailable as refusal:
        if refusal.retry_after is not None:
            # The node throttled the request. Retrying as a partial export would wrongly report that
            # keys are missing.
            raise
        # The node may have refused because it is missing keys, so ask for the keys that it has. If
        # there was a different cause, this request fails too.
        lines, why = _prefetched(client.export(prefix, partial=True)), refusal
    if why and would_replace(file):
        raise Unavailable(not_replaced(file, str(why).removesuffix(".")))
    progress, count = Progress("exported"), 0
    with atomic_write(file) as target:
        write = writer(target)
        for line in lines:
            write(line)
            count += _is_entry(line)
            progress.at(count)
        if not why:
            require_match(prefix, count)
    if why:
        error = Unavailable(f"exported {count:,} entries, but some may be missing: {why}")
        raise with_hint(error, why.hint)
    if export.stale:
        print_stderr(
            "warning: The export may be missing recent changes, because the node marked its data as"
            f" stale (Gossip-Stale: {export.stale}). Run `gossipnode health` to see why, and repeat"
            " the export when the node has recovered."
        )
    return f"exported {count:,} entries"


def _prefetched(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Fetch the first line now so that request errors are raised early. Return all the lines."""
    return chain([next(lines)], lines)


def _is_entry(line: bytes) -> bool:
    return line.startswith(b'{"key"')


def _import(client: Client, plan: ImportPlan, copies: Copies | None) -> str:
    if not plan.spool:
        # Contact the node anyway, so that a wrong URL is reported even if there is nothing to
        # write.
        client.health()
    elif plan.options.dry_run:
        client.check_writable(merge=plan.merges, copies=copies)
        (_check_merge if plan.merges else _check_writes)(client, plan)
    elif not plan.merges and not plan.options.overwrite:
        _compare_values(client, plan)
    if plan.keeps_types:
        _keep_types(client, plan)
    if plan.options.dry_run:
        plan.review()
        return plan.print_dry_run()
    sender = _Sender(client, plan, copies)
    try:
        if plan.merges and plan.spool:
            _review_merge(client, plan)
        changed = sender.send_all()
    except BaseException as error:
        print_stderr(sender.describe_failure(error))
        raise
    if sender.unconfirmed:
        print_stderr("The import is complete, but too few other nodes confirmed it.")
        if not plan.merges:
            # A merge has no summary, because an unconfirmed response doesn't count newer entries.
            print_stderr(plan.finish(changed))
        raise sender.unconfirmed
    return plan.finish(changed)


def _review_merge(client: Client, plan: ImportPlan) -> None:
    """Report what a merge will delete, or raise `GossipError` if it must not go ahead."""
    try:
        for entry, held in _with_existing(client, plan):
            plan.compare(entry, held)
    except ClientError as error:
        # If the merge would fail too, for example because of a wrong token, report only that error.
        client.check_writable(merge=True)
        _not_compared(plan, as_sentence(error))
    plan.review()


def _not_compared(plan: ImportPlan, why: str) -> None:
    """Refuse a merge that could delete keys unnoticed. Otherwise, warn that edits go unnoticed."""
    plan.refuse_unchecked_deletes(why)
    print_stderr(f"warning: Can't check the file for edited values, which may be skipped. {why}")


def _check_merge(client: Client, plan: ImportPlan) -> None:
    """Do a dry run of an import that keeps the entries' original versions (a merge).

    The plan is updated to skip the entries that aren't newer than the node's own. Raises `Refused`
    if an entry doesn't have a signature that the node requires. The quota isn't checked.
    """
    unsigned = _compare_versions(client, plan)
    if unsigned is not None and _check(client, []).signatures_required:
        raise Refused(str(forgery(unsigned)))


def _check_writes(client: Client, plan: ImportPlan) -> None:
    """Do a dry run of an import that writes the values with new versions.

    The plan is updated to skip the entries that a real import would skip. Raises an error if the
    token isn't allowed to write one of the keys.
    """
    _compare_values(client, plan)
    for keys in in_batches(json_text(entry.key) for entry in plan.spool):
        for owner in filter(None, set(map(owner_of, _check(client, keys).foreign))):
            plan.drop_owned(owner)


def _check(client: Client, keys: list[bytes]) -> Checked:
    return client._call(check(keys))  # noqa: SLF001  # only this command needs the request


def _compare_versions(client: Client, plan: ImportPlan) -> str | None:
    """Update the plan to skip the entries that aren't newer than the node's own.

    Also check the signatures of newer entries whose keys belong to a specific node. Return one key
    whose entry isn't validly signed by its owner, or None if there is no such key.
    """
    forged, wall = None, int(time.time() * 1_000)
    for entry, held in _with_existing(client, plan):
        plan.compare(entry, held)
        if forged is None and is_forged(entry, held, wall):
            forged = entry.key
    unsigned = (entry.key for entry in plan.spool.entries(OWNED) if is_forged(entry, None, wall))
    return forged or next(unsigned, None)


def _with_existing(client: Client, plan: ImportPlan) -> Iterator[tuple[Entry, Entry]]:
    """Yield the plan's entry and the node's entry for each key that both of them have."""
    limits, stale = Limits(), None
    few = len(plan.spool) <= FEW
    for first, last in [(it.key, it.key) for it in plan.spool] if few else [plan.spool.span()]:
        export = Export(_common_prefix(first, last), partial=True)
        lines = client._export(export)  # noqa: SLF001  # only this command needs the header
        for line in filter(_is_entry, Progress("compared").through(lines)):
            if (held := decode_entry(line, limits)).key > last:
                break
            if (entry := plan.spool.get(held.key)) is not None:
                yield entry, held
        stale = stale or export.stale
    if stale:
        _not_compared(plan, f"The node's data may be out of date (Gossip-Stale: {stale}).")


def _compare_values(client: Client, plan: ImportPlan) -> None:
    """Record in the plan which of its keys have a value at the node."""
    if not plan.options.overwrite:
        _require_current(client, plan)
    if len(plan.spool) <= FEW:
        for entry in plan.spool:
            _compare_value(client, plan, entry.key)
        return
    first, last = plan.spool.span()
    listed = (entry.key for entry in client.entries(_common_prefix(first, last)))
    for key in Progress("compared").through(takewhile(lambda key: key <= last, listed)):
        if plan.spool.get(key) is not None:
            plan.note_value(key)


def _require_current(client: Client, plan: ImportPlan) -> None:
    """Raise `GossipError` if the cluster may have values that this node hasn't received."""
    first, _ = plan.spool.span()
    stale = client._call(page(first, limit=1)).stale  # noqa: SLF001  # only this command needs the header
    # `partial` means that some keys are corrupt, and the import handles those one by one.
    if stale and stale != "partial":
        raise GossipError(
            "Can't check which keys already exist, because the node's data may be out of date"
            f" (Gossip-Stale: {stale}). Run `gossipnode health` to see why, or use --overwrite to"
            " replace existing values."
        )


def _compare_value(client: Client, plan: ImportPlan, key: str) -> None:
    try:
        if client.get(key) is not None:
            plan.note_value(key)
    except Unavailable as error:
        if error.reason != "damaged":
            raise
        plan.note_damaged(key)


def _keep_types(client: Client, plan: ImportPlan) -> None:
    """Choose the types of Consul values, or raise if the node can't tell what a key holds."""
    # Read each key, because a listing omits corrupt keys and those outside a token's scope.
    for entry in Progress("compared", len(plan.spool)).through(plan.spool):
        try:
            if is_ambiguous(entry.data) and (held := client.get(entry.key)) is not None:
                plan.keep_type(entry, json_text(held.value))
        except Unavailable as error:
            # A corrupt key has no type left to keep, and this import is how it is repaired.
            if error.reason != "damaged":
                raise


def _common_prefix(first: str, last: str) -> str:
    pairs = zip(first, last, strict=False)
    return "".join(same for same, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))


class _Sender:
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
                    # The node's copy of this key is corrupt. `_compare_values` may have missed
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
