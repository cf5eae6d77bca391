"""Errors that say in one line why a database cannot be used, and what to do.

The manual tells users to search for "the database … cannot be used", so these errors begin with
those words. The exception is a database that is only locked for a while.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from django.db import DEFAULT_DB_ALIAS, OperationalError, connections
from django.db import Error as DatabaseFailure

from gossip.core.errors import ConfigurationError
from gossip.stores.files import is_missing
from gossip.stores.full_disk import error_code, full_disk_advice, is_full_disk
from gossip.stores.location import database_name

REPLACE_FILE: Final = (
    "Stop the node, and move the damaged file and any -wal and -shm files aside. Keep them, because"
    " peers don't have your users and tables. Then restart with GOSSIP_BOOTSTRAP_PEERS, or restore"
    " a backup if no peer has the keys."
)
"""Advice for a SQLite file that is damaged beyond repair."""
_SAME_USER: Final = "Run this command as the user who owns the file and its directory."
_MIGRATE: Final = "Its tables are missing or outdated, so run `python manage.py migrate` first."
_ADVICE: Final = {
    "SQLITE_BUSY": "Another process is writing to it. Wait for that process, or stop it.",
    "SQLITE_READONLY": _SAME_USER,
    "SQLITE_ERROR": "Its tables may be missing or outdated. To update them, start the node first.",
    "SQLITE_NOTADB": REPLACE_FILE,
    "SQLITE_CORRUPT": REPLACE_FILE,
    "SQLITE_IOERR": "Check the disk and the system log for errors.",
    # PostgreSQL's codes for a missing table and a missing column. Its messages can't be matched,
    # because they may be in any language.
    "42P01": _MIGRATE,
    "42703": _MIGRATE,
}
"""Maps each database error code to advice for its most likely cause."""


def database_error(alias: str, problem: object) -> ConfigurationError:
    """Return a one-line error with the database's name, the problem and any known remedy."""
    if isinstance(problem, DatabaseFailure) and is_full_disk(alias, problem):
        return _refusal(alias, f"{_one_line(problem)}. {full_disk_advice(alias)}")
    if error_code(problem) == "SQLITE_CANTOPEN":
        return open_error(alias)
    if error_code(problem).startswith(("SQLITE_BUSY", "55P03")):  # 55P03 is from PostgreSQL.
        locked = "is locked by another process, such as a backup. Try again when it has finished."
        return ConfigurationError(f"the database {database_name(alias)} {locked}")
    return _refusal(alias, diagnosis(alias, problem))


def diagnosis(alias: str, problem: object) -> str:
    """Return the cause of a database error in one line, followed by its remedy if one is known."""
    cause, code = _one_line(problem), error_code(problem)
    advice = next((text for known, text in _ADVICE.items() if code.startswith(known)), "")
    if _cannot_connect(alias, problem):
        # The driver puts the address before the cause, and its own hints on the following lines.
        cause = str(problem).partition("\n")[0].rpartition("failed: ")[2]
        cause = cause.removeprefix("FATAL:").strip().replace("Connection", "connection")
        advice = "Check that PostgreSQL is running at that address."
        if "password" in cause or "does not exist" in cause:
            advice = "Correct DATABASE_URL or DATABASES."
        elif "certificate" in cause:
            advice = "Check the certificates, and the host and SSL options in DATABASE_URL."
    return f"{cause.rstrip('.')}. {advice}" if advice else cause


@contextmanager
def explaining_errors(alias: str) -> Iterator[None]:
    """Convert database errors in the block to a one-line `ConfigurationError`.

    After an error, this closes the connection, because it may be broken.
    """
    try:
        yield
    except DatabaseFailure as error:
        connections[alias].close()
        raise database_error(alias, error) from error


def open_error(alias: str) -> ConfigurationError:
    """Return the error for a SQLite file that is missing, or that this user may not open."""
    if _is_forbidden(alias):
        return _refusal(alias, f"you don't have permission to open it. {_SAME_USER}")
    # Suggest `migrate` only for the default database, because without `--database` it doesn't
    # create the node's separate database.
    migrate = "run `manage.py migrate` or " if alias == DEFAULT_DB_ALIAS else ""
    return _refusal(
        alias,
        f"the file doesn't exist. To create it, {migrate}start the node first. If the node has run"
        " before, set GOSSIP_DATA_DIR and PORT to the values that it was started with.",
    )


def _is_forbidden(alias: str) -> bool:
    """Return True if a SQLite file that can't be opened exists, or is in a closed directory."""
    file = Path(connections[alias].settings_dict["NAME"])
    closed = os.access(file.parent, os.F_OK) and not os.access(file.parent, os.W_OK | os.X_OK)
    return closed or not is_missing(file)


def _cannot_connect(alias: str, problem: object) -> bool:
    # The PostgreSQL driver's errors have no code if it couldn't reach the server or log in.
    is_server = connections[alias].vendor == "postgresql"
    return is_server and isinstance(problem, OperationalError) and not error_code(problem)


def _one_line(problem: object) -> str:
    return " ".join(str(problem).split())


def _refusal(alias: str, reason: str) -> ConfigurationError:
    return ConfigurationError(f"the database {database_name(alias)} cannot be used: {reason}")
