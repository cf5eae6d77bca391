"""Compares the plan of an import with the data of a running node, without writing anything."""

import time
from collections.abc import Iterator
from itertools import takewhile
from typing import Final

from gossip.core.errors import GossipError
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from gossip.core.replication.owned_keys import OWNED, forgery, is_forged, owner_of
from gossip.core.wire.decoding import decode_entry
from gossip.formats.consul import is_ambiguous
from gossip.transfer.plan import ImportPlan, Progress
from gossipnode.cli.output import print_stderr
from gossipnode.client import Client, ClientError, Refused, Unavailable, in_batches
from gossipnode.client.batches import Checked, Export, check
from gossipnode.client.endpoints import json_text, page
from gossipnode.client.errors import as_sentence

FEW: Final = 100
"""To find out which of an import's keys exist, look up each one if there are at most this many.
Listing their common prefix could return a million other keys.
"""


def review_merge(client: Client, plan: ImportPlan) -> None:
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


def check_merge(client: Client, plan: ImportPlan) -> None:
    """Do a dry run of an import that keeps the entries' original versions (a merge).

    The plan is updated to skip the entries that aren't newer than the node's own. Raises `Refused`
    if an entry doesn't have a signature that the node requires. The quota isn't checked.
    """
    unsigned = _compare_versions(client, plan)
    if unsigned is not None and _check(client, []).signatures_required:
        raise Refused(str(forgery(unsigned)))


def check_writes(client: Client, plan: ImportPlan) -> None:
    """Do a dry run of an import that writes the values with new versions.

    The plan is updated to skip the entries that a real import would skip. Raises an error if the
    token isn't allowed to write one of the keys.
    """
    compare_values(client, plan)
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
        for line in filter(is_entry, Progress("compared").through(lines)):
            if (held := decode_entry(line, limits)).key > last:
                break
            if (entry := plan.spool.get(held.key)) is not None:
                yield entry, held
        stale = stale or export.stale
    if stale:
        _not_compared(plan, f"The node's data may be out of date (Gossip-Stale: {stale}).")


def compare_values(client: Client, plan: ImportPlan) -> None:
    """Record in the plan which of its keys have a value at the node."""
    if not plan.options.overwrite:
        _require_current(client, plan)
    if len(plan.spool) <= FEW:
        for entry in plan.spool:
            _compare_value(client, plan, entry.key)
        return
    for entry, _ in _with_values(client, plan):
        plan.note_value(entry.key)


def _with_values(client: Client, plan: ImportPlan) -> Iterator[tuple[Entry, object]]:
    """Yield the plan's entry and the node's value for each key that both of them have."""
    first, last = plan.spool.span()
    listed = takewhile(lambda held: held.key <= last, client.entries(_common_prefix(first, last)))
    for held in Progress("compared").through(listed):
        if (entry := plan.spool.get(held.key)) is not None:
            yield entry, held.value


def _stale(client: Client, plan: ImportPlan, *, partial: bool = False) -> str:
    """Return the reason why the node's listings may omit keys, or an empty string."""
    first, _ = plan.spool.span()
    return client._call(page(first, limit=1, partial=partial)).stale  # noqa: SLF001  # only this command needs the header


def _require_current(client: Client, plan: ImportPlan) -> None:
    """Raise `GossipError` if the cluster may have values that this node hasn't received."""
    # `partial` means that some keys are corrupt, and the import handles those one by one.
    if (stale := _stale(client, plan)) and stale != "partial":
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


def keep_types(client: Client, plan: ImportPlan) -> None:
    """Choose the types of Consul values, or raise if the node can't tell what a key holds."""
    # A listing may include all of the node's other keys, so it must save many reads.
    many = sum(is_ambiguous(entry.data) for entry in plan.spool) > 10 * FEW
    if many and not _stale(client, plan, partial=True):
        for entry, value in _with_values(client, plan):
            plan.keep_type(entry, json_text(value))
        return
    # Unlike a stale listing, a read fails if the node can't tell whether the key exists.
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


def is_entry(line: bytes) -> bool:
    """Return whether a line of an export is an entry, rather than the first or last line."""
    return line.startswith(b'{"key"')
