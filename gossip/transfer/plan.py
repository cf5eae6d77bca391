"""The plan of an import: the entries to write, and the progress and summary for the operator."""

import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from gossip.core.errors import GossipError
from gossip.core.replica.entries import Entry
from gossip.core.replication.owned_keys import owner_of
from gossip.formats.consul import value_to_store
from gossip.formats.keys import NamedKeys, counted
from gossip.formats.spool import Spool
from gossip.texts.escaping import in_line
from gossip.transfer.options import Options

PROGRESS_INTERVAL: Final = 1.0
"""The minimum number of seconds between progress messages."""
_ENDED: Final = "deleted or expired keys"
_OWNED: Final = "keys that only their own node may write"


class Progress:
    """Prints progress on stderr at most once a second, so quick operations print nothing."""

    def __init__(self, done: str, total: int | None = None) -> None:
        self._done = done
        self._of = "" if total is None else f" of {total:,}"
        self._due = time.monotonic() + PROGRESS_INTERVAL

    def at(self, count: int) -> None:
        """Print that `count` entries are done, if it is time for the next message."""
        if time.monotonic() >= self._due:
            self._due = time.monotonic() + PROGRESS_INTERVAL
            sys.stderr.write(f"{self._done} {count:,}{self._of} entries\n")

    def through[T](self, items: Iterable[T]) -> Iterator[T]:
        """Yield the items, while reporting how many have been processed."""
        for count, item in enumerate(items, start=1):
            yield item
            self.at(count)


class ImportPlan:
    """The validated entries that an import will write, and counts of those that it skips."""

    def __init__(self, spool: Spool, options: Options, source: str, *, merges: bool) -> None:
        """`source` describes the input for messages, for example "a backup"."""
        self.spool = spool
        self.options = options
        self.merges = merges
        """Whether the entries keep their versions. If not, their values become new writes."""
        self.keeps_types = False
        """Whether the values are Consul's, whose JSON types depend on the values they replace."""
        self.left_out = Counter[str]()
        """Counts the source's items that can't be imported, such as expired keys, by kind."""
        self.damaged_in_source = NamedKeys()
        self._damaged_at_node = NamedKeys()
        self._source = source
        self._began = int(time.time() * 1_000)
        self._kept = 0
        """The number of entries that were skipped in favor of the node's existing entry."""
        self._replaced = 0
        self._deleted: list[str] = []
        """The keys whose values a merge deletes. The operator needs every name to restore them."""
        self._has_deletes = False
        """Whether a merge includes any deleted or expired entries."""
        self._edited = NamedKeys()
        self._tied = NamedKeys()

    def add(self, entry: Entry, line: int) -> None:
        """Add an entry from the source. Deleted and expired entries are kept only in a merge.

        If the source has two different entries for a key, a merge keeps the one with the greater
        version. Any other import raises `ArchiveFault`.
        """
        if self.merges or entry.lasts(self._began):
            self.spool.add(entry, line, by_version=self.merges)
            self._has_deletes |= not entry.lasts(self._began)
        else:
            self.left_out[_ENDED] += 1

    def compare(self, entry: Entry, held: Entry) -> None:
        """Record what importing `entry` does to the node's existing entry, `held`."""
        if not self.merges:
            if held.lasts(self._began):
                self.note_value(entry.key)
                if self.keeps_types and self.options.overwrite:
                    self.keep_type(entry, held.raw)
            return
        if entry.ties(held):
            # A node doesn't write two values with one version, so one of the two was edited.
            same_writer = entry.origin is not None and entry.origin == held.origin
            edited = same_writer and not (entry.deleted or held.deleted)
            (self._edited if edited else self._tied).add(entry.key)
        if not entry.supersedes(held):
            # A real merge still sends the entry, so that repeating it confirms its `--copies`.
            if self.options.dry_run:
                self.keep(entry.key)
        elif held.lasts(self._began) and not entry.lasts(self._began):
            self._deleted.append(entry.key)

    def review(self) -> None:
        """Print the ties and deletes that `compare` found.

        Raises `GossipError` for edits, and for deletes without `--delete`.

        Call this before the first write. If an import stops partway, the next attempt can't tell
        which keys the first one deleted.
        """
        if self._edited.count:
            raise GossipError(
                "The export can't be merged, because it appears to have been edited. The node has"
                f" the same version but a different value for {self._edited}. To write the file's"
                " values, use --overwrite. That option also replaces newer values and restores"
                " deleted keys, so limit it with --prefix, and try it with --dry-run first."
            )
        if self._tied.count:
            sys.stderr.write(
                "gossipnode: warning: The file and the node have different entries with the same"
                f" version for {self._tied}. A delete wins over a value. If both are values,"
                " their hashes determine which is kept. Check these keys after the import.\n"
            )
        if not self._deleted:
            return
        count = counted(len(self._deleted))
        verb = "will" if self.options.delete and not self.options.dry_run else "would"
        sys.stderr.write(
            f"gossipnode: This import {verb} delete {count} that the file records as deleted or"
            " expired:\n"
        )
        sys.stderr.writelines(f"  {key!r}\n" for key in self._deleted)
        if not self.options.delete:
            raise GossipError(
                f"Merging this export would delete {count}. To import only the file's values, use"
                " --restore or --overwrite. To import its deletes too, use --delete."
            )

    def refuse_unchecked_deletes(self, why: str) -> None:
        """Raise `GossipError` if the source has deletes, unless `--delete` is set.

        Call this if `compare` may not have seen all of the cluster's keys. The sentence `why` gives
        the reason.
        """
        if self._has_deletes and not self.options.delete:
            raise GossipError(
                f"Can't check whether merging this export would delete keys. {why} Import into a"
                " running node that is up to date, or use --delete to allow the deletes."
            )

    def note_value(self, key: str) -> None:
        """Handle a key that already exists on the node: skip it, unless `--overwrite` is set."""
        if self.options.overwrite:
            self._replaced += 1
        else:
            self.keep(key)

    def keep_type(self, entry: Entry, current: bytes | None) -> None:
        """Choose the type of a Consul value, given the JSON that its key has on the node."""
        self.spool.set_value(entry.key, value_to_store(entry.key, entry.data, current))

    def note_damaged(self, key: str) -> None:
        """Handle a key that is corrupt on the node: skip it, unless `--overwrite` is set.

        A peer may still have a valid value for the key.
        """
        if not self.options.overwrite:
            self.spool.drop(key)
            self._damaged_at_node.add(key)

    def keep(self, key: str) -> None:
        """Skip the source's entry for this key, so that the node keeps its own."""
        self.spool.drop(key)
        self._kept += 1

    def drop_ended(self, key: str) -> None:
        """Drop an entry that has expired during the import."""
        self.spool.drop(key)
        self.left_out[_ENDED] += 1

    def drop_owned(self, prefix: str) -> None:
        """Remove the node-owned keys that start with `prefix` from the import."""
        for entry in self.spool.entries(prefix):
            if owner_of(entry.key):
                self.spool.drop(entry.key)
                self.left_out[_OWNED] += 1

    def print_dry_run(self) -> str:
        """Print the keys that would be written, and return a summary.

        Like `finish`, this raises `GossipError` if corrupt keys were skipped.
        """
        sys.stdout.writelines(f"{in_line(entry.key)}\n" for entry in self.spool)
        sys.stdout.flush()
        count = len(self.spool)
        if self.merges:
            parts = [f"would import {count + self._kept:,} entries: {count:,} are newer"]
        else:
            summary = f"would write {counted(count)} from {self._source}"
            summary += f", {self._replaced:,} of which have a value" if self._replaced else ""
            parts = [summary, *self._notes()]
        return self._result(*parts, "this dry run wrote nothing")

    def finish(self, changed: int) -> str:
        """Return the summary of an import that changed `changed` keys.

        If corrupt keys were skipped, the summary is raised as a `GossipError`, so that scripts
        notice.
        """
        if not self.merges:
            return self._result(f"wrote {counted(changed)} from {self._source}", *self._notes())
        if changed < len(self.spool):
            # Print this hint before the summary, so that scripts find the result on the last line.
            sys.stderr.write(
                "gossipnode: Some entries were skipped, because the node has the same or a newer"
                " version. To undo later deletes, use --restore. To undo later writes too, use"
                " --overwrite.\n"
            )
        return f"imported {len(self.spool):,} entries: {changed:,} were newer than what was here"

    def _result(self, *parts: str) -> str:
        damage = []
        if self.damaged_in_source.count:
            damage.append(f"skipped keys that are damaged in the backup: {self.damaged_in_source}")
        if self._damaged_at_node.count:
            damage.append(
                f"skipped keys that are damaged on the node: {self._damaged_at_node}. If no peer"
                " has a copy of them, delete them and import again, or use --overwrite."
            )
        if damage:
            raise GossipError("; ".join([*parts, *damage]))
        return "; ".join(parts)

    def _notes(self) -> list[str]:
        notes = [f"left out {count:,} {kind}" for kind, count in self.left_out.items()]
        if self._kept:
            notes.insert(0, f"skipped {self._kept:,} that have a value: see --overwrite")
        return notes
