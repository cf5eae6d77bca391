"""Recognizes the errors of a full disk, and checks whether the disk has free space again.

A successful commit doesn't show that there is free space, because a small transaction often fits
into the files that the database already has. So `has_room` tries to allocate new space.
"""

import os
import tempfile
from typing import Final

from django.db import Error as DatabaseFailure
from django.db import connections, transaction

from gossip.stores.files import NO_SPACE, sync
from gossip.stores.location import database_name
from gossip.stores.pinned_file import path_of

MIN_FREE_BYTES: Final = 2**20
"""A disk counts as full until this many bytes fit on it, which is eight of the largest values."""
_DISK_FULL: Final = "53100"
"""PostgreSQL's error code for a full disk."""
_ROW_BYTES: Final = 1_024
"""The size of a row of the trial table. PostgreSQL would compress rows of 2 kB or more."""


def is_full_disk(alias: str, error: BaseException) -> bool:
    """Return True if a full disk caused this Django database error. This may write to the disk."""
    code = error_code(error)
    # SQLite reports only some failed allocations as `SQLITE_FULL`. For example, it reports an I/O
    # error if there is no space for its `-shm` file.
    if code.startswith(("SQLITE_IOERR", "SQLITE_CANTOPEN")):
        return not has_room(alias)
    return code in {"SQLITE_FULL", _DISK_FULL}


def error_code(error: object) -> str:
    """Return SQLite's or PostgreSQL's code for a Django database error, or "" if it has none."""
    cause = getattr(error, "__cause__", None)
    return getattr(cause, "sqlite_errorname", None) or getattr(cause, "sqlstate", None) or ""


def full_disk_advice(alias: str) -> str:
    """Return sentences that say which disk is full, and what to do."""
    if connections[alias].vendor == "sqlite":
        place = f"the file system that contains {path_of(alias).parent}"
    else:
        place = f"the PostgreSQL server of {database_name(alias)}"
    return f"The disk is full. Free some space on {place}."


def has_room(alias: str) -> bool:
    """Return False if the database's disk has no space for `MIN_FREE_BYTES` more bytes.

    This writes that much data and discards it, so that the result also reflects disk quotas and
    reserved blocks. If the attempt fails for another reason, such as a missing permission, the
    result is True, so that a node whose commits succeed doesn't stay unready forever.
    """
    try:
        if connections[alias].vendor == "sqlite":
            with tempfile.TemporaryFile(dir=path_of(alias).resolve().parent) as file:
                # Use random bytes, because some file systems compress their data.
                file.write(os.urandom(MIN_FREE_BYTES))
                file.flush()
                sync(file.fileno())
        else:
            with transaction.atomic(using=alias), connections[alias].cursor() as cursor:
                cursor.execute(
                    "CREATE TEMPORARY TABLE gossip_room ON COMMIT DROP AS"
                    " SELECT repeat('x', %s) FROM generate_series(1, %s)",
                    (_ROW_BYTES, MIN_FREE_BYTES // _ROW_BYTES),
                )
    except OSError as error:
        return error.errno not in NO_SPACE
    except DatabaseFailure as error:
        return error_code(error) != _DISK_FULL
    return True
