"""Records whether a node's data is in its data directory or on a database server.

A command may accidentally run without `DATABASE_URL`, for example if the URL contains an unquoted
`&` in a shell. It would then silently use the SQLite file in the data directory, which is empty or
outdated. To detect this, a node that uses a server writes the database's name to a file in its data
directory.
"""

import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from django.db import connections

from gossip.core.errors import ConfigurationError
from gossip.stores.files import write_advice

SQLITE_FILE: Final = "gossip.sqlite3"
KEY_FILE: Final = "identity.pem"
"""The file in the data directory that holds the node's private key (PKCS #8, PEM, mode 0600)."""
ELSEWHERE_FILE: Final = "database"
"""The file in the data directory that holds the database server's URL. Not created for SQLite."""
SHIPPED_APPS: Final = frozenset({"admin", "auth", "contenttypes", "gossip", "sessions"})
"""The apps that have tables in a standalone node by default. Other apps belong to the user."""
MOVE_GUIDE: Final = "docs/django/extend.md"


def database_name(alias: str = "default") -> str:
    """Return the file of a database, or its URL without user and password."""
    database = connections[alias].settings_dict
    if database["ENGINE"].endswith("sqlite3"):
        return str(database["NAME"])
    host, port = database["HOST"], database["PORT"]
    if host.startswith("/"):
        return f"postgres:///{database['NAME']}?host={host}"
    host = f"[{host}]" if ":" in host else host
    return f"postgres://{host}{port and f':{port}'}/{database['NAME']}"


def same_place(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Return True if two items of `DATABASES` have identical `NAME`, `HOST` and `PORT` settings."""
    parts = ("NAME", "HOST", "PORT")
    return all(str(one.get(part, "")) == str(other.get(part, "")) for part in parts)


def unsupported(alias: str) -> str | None:
    """Return an error message if the database is neither SQLite nor PostgreSQL."""
    if (connection := connections[alias]).vendor in {"sqlite", "postgresql"}:
        return None
    # Use `vendor`: MySQL's backend would connect to the server for `display_name`.
    return (
        f"DATABASES[{alias!r}] is {connection.vendor}, but a node needs SQLite or PostgreSQL."
        " Remove that alias to use an SQLite file in the node's data directory"
    )


def external_database(data_dir: Path) -> str | None:
    """Return the database URL that `keep_location` recorded in this data directory, or None."""
    try:
        return (data_dir / ELSEWHERE_FILE).read_text(errors="replace").strip()
    except OSError:
        # Treat an unreadable file as missing. If the whole directory is inaccessible, opening the
        # SQLite database in it will report the problem.
        return None


def outdated_sqlite(data_dir: Path, alias: str) -> str | None:
    """Return an error message if the settings select SQLite but the node's data is on a server."""
    if not (server := external_database(data_dir)) or connections[alias].vendor != "sqlite":
        return None
    if alias == "default":
        return (
            f"This node's data is in {server}, but DATABASE_URL is not set. Set it (in single"
            f" quotes), or remove {data_dir / ELSEWHERE_FILE} to use SQLite without that data."
        )
    return (
        f"This node's data is in the gossip_* tables of {server}, but DATABASES[{alias!r}] is"
        f" SQLite. Move the data, or pass `node_url` to `separate()`, as {MOVE_GUIDE} describes."
    )


def keep_location(data_dir: Path, *, alias: str = "default") -> None:
    """If the database is on a server, record its URL in the data directory.

    Raises `ConfigurationError` if the file can't be written.
    """
    if connections[alias].vendor == "sqlite":
        return
    file = data_dir / ELSEWHERE_FILE
    try:
        file.touch(mode=0o600)
        file.write_text(f"{database_name(alias)}\n")
    except OSError as error:
        raise ConfigurationError(
            f"{file} cannot be written ({error.strerror}). {write_advice(error)}"
        ) from error


def unused_state(data_dir: Path, *, alias: str = "default") -> str | None:
    """Return a warning if the data directory has an unused SQLite file that contains entries."""
    file = data_dir / SQLITE_FILE
    if _may_be(file, alias) or not _has_entries(file):
        return None
    return (
        f"{file} contains keys that are not used, because the node's database is"
        f" {database_name(alias)}. Move the file to another directory, and keep it, because it may"
        " contain users too. `manage.py gossip import` can read the keys from there."
    )


def _may_be(file: Path, alias: str) -> bool:
    connection = connections[alias]
    try:
        return connection.vendor == "sqlite" and file.samefile(connection.settings_dict["NAME"])
    except OSError:
        # One of the files can't be found, as with an in-memory test database. Assume that they are
        # the same file, so that the caller doesn't warn about an unused database.
        return True


def _has_entries(file: Path) -> bool:
    try:
        # Mode `rw` doesn't create a missing file. Mode `ro` would leave `-wal` and `-shm` files
        # behind.
        with closing(sqlite3.connect(f"{file.as_uri()}?mode=rw", uri=True)) as database:
            [found] = database.execute("SELECT EXISTS (SELECT 1 FROM gossip_entry)").fetchone()
            return bool(found)
    except sqlite3.Error:
        return False
