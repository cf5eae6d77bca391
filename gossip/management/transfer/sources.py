"""Reads and checks all of what an import was given: a file, standard input or a backup."""

import sqlite3
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from io import BufferedReader
from pathlib import Path
from typing import Final

from gossip.core.errors import GossipError
from gossip.core.limits import Limits
from gossip.core.replica.entries import MOST_AHEAD
from gossip.formats.reading import Reader
from gossip.formats.recognizing import Format
from gossip.formats.scanning import ArchiveFault
from gossip.formats.spool import Spool
from gossip.management.transfer.backups import Damaged, backup_entries, database_of
from gossip.management.transfer.options import STDIO, Options
from gossip.management.transfer.plan import ImportPlan, warn_of_changes
from gossip.management.transfer.progress import Progress
from gossip.utils.texts import Undecodable, lines

_NAMES: Final = {
    Format.EXPORT: "an export",
    Format.LIST: "a list of entries",
    Format.OBJECT: "a JSON object",
    Format.DATA: "an answer of /gossip/data",
    Format.STATE: "an answer of /gossip/state",
    Format.CONSUL: "an export of Consul",
}
_PART: Final = 1_000_000
"""Characters of a long line that are read at once."""


@contextmanager
def plan_import(file: str, options: Options) -> Iterator[ImportPlan]:
    """Yield the plan for a source without a fault. Raises `GossipError` and `OSError`."""
    try:
        with closing(Spool()) as spool:
            yield _plan(file, options, spool)
    except sqlite3.Error as error:
        raise GossipError(
            f"the temporary copy of {file} failed ({error}): TMPDIR needs room for twice its size"
        ) from error


def _plan(file: str, options: Options, spool: Spool) -> ImportPlan:
    try:
        if file != STDIO and (database := database_of(Path(file))):
            plan = _of_backup(database, options, spool)
        else:
            with _reading(file) as source, closing(lines(source, _PART)) as parts:
                plan = _of_text(parts, options, spool)
    except (ArchiveFault, Undecodable) as fault:
        raise GossipError(f"{file}: {fault}; nothing was imported") from fault
    if options.prefix and not (spool or plan.left_out or plan.damaged_in_source.count):
        raise GossipError(f"{file}: no key begins with {options.prefix!r}; nothing was imported")
    return plan


def _of_backup(database: Path, options: Options, spool: Spool) -> ImportPlan:
    if options.format:
        raise ArchiveFault("it is a backup, which has no --format")
    plan = ImportPlan(spool, options, "a backup", merges=False)
    for found in Progress("read").through(backup_entries(database, options.prefix)):
        if isinstance(found, Damaged):
            plan.damaged_in_source.add(found.key)
        else:
            plan.add(found, 0)
    return plan


def _of_text(parts: Iterable[bytes], options: Options, spool: Spool) -> ImportPlan:
    latest = int(time.time() * 1_000) + MOST_AHEAD
    reader = Reader(parts, Limits(), latest, known=options.format, prefix=options.prefix)
    merges = reader.format is Format.EXPORT and not (options.restore or options.overwrite)
    plan = ImportPlan(spool, options, _NAMES[reader.format], merges=merges)
    for line, entry in Progress("read").through(reader):
        plan.add(entry, line)
    plan.left_out.update(reader.left_out)
    warn_of_changes(reader.changed)
    return plan


@contextmanager
def _reading(file: str) -> Iterator[BufferedReader]:
    if file == STDIO:
        yield sys.stdin.buffer  # type: ignore[misc]  # it is one
    else:
        with Path(file).open("rb") as source:
            yield source
