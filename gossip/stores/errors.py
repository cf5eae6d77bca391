"""Errors that say in one line why a database cannot be used, and what to do."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from django.db import DEFAULT_DB_ALIAS, connections
from django.db import Error as DatabaseFailure

from gossip.core.errors import ConfigurationError
from gossip.stores.location import database_name

_START_FIRST: Final = "start the node first, or set GOSSIP_DATA_DIR and PORT as the node has them"
_FOREIGN: Final = "run this as the user that runs the node"
_REMEDIES: Final = {
    "SQLITE_BUSY": "another process is writing to it, try again",
    "SQLITE_READONLY": _FOREIGN,
    "SQLITE_ERROR": "start the node first, which brings the tables up to date",
    # PostgreSQL's codes for a missing table and a missing column. Its messages can't be matched,
    # because they may be in any language.
    "42P01": "run `python manage.py migrate` first",
    "42703": "run `python manage.py migrate` first",
}
"""Maps each database error code to advice for its most likely cause."""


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


def database_error(alias: str, problem: object) -> ConfigurationError:
    """Return a one-line error with the database's name, the problem and any known remedy."""
    cause = getattr(problem, "__cause__", None)
    code = getattr(cause, "sqlite_errorname", None) or getattr(cause, "sqlstate", None) or ""
    if code == "SQLITE_CANTOPEN":
        return open_error(alias)
    remedy = next((f"; {text}" for known, text in _REMEDIES.items() if code.startswith(known)), "")
    return _refusal(alias, " ".join(str(problem).split()) + remedy)


def open_error(alias: str) -> ConfigurationError:
    """Return the error for a SQLite file that is missing, or that this user may not open."""
    file = Path(connections[alias].settings_dict["NAME"])
    # Use `os.access`, because `Path.exists` raises an error if the directory is inaccessible.
    exists = os.access(file, os.F_OK)
    closed = os.access(file.parent, os.F_OK) and not os.access(file.parent, os.W_OK | os.X_OK)
    if exists or closed:
        return _refusal(alias, f"it is not open to you; {_FOREIGN}")
    # Suggest `migrate` only for the default database, because without `--database` it doesn't
    # create the node's separate database.
    migrate = "run `manage.py migrate` or " if alias == DEFAULT_DB_ALIAS else ""
    return _refusal(alias, f"there is none; {migrate}{_START_FIRST}")


def _refusal(alias: str, reason: str) -> ConfigurationError:
    return ConfigurationError(f"the database {database_name(alias)} cannot be used: {reason}")
