"""Where the state of a node is: in its data directory, or on a server.

A command that lost `DATABASE_URL`, as a shell does if an `&` in it is unquoted, would silently use
the SQLite database in the directory: an empty one, or one from before the move to the server. So a
node whose state is on a server says so in a file in its directory.
"""

import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from django.db import connections

from gossip.core.errors import ConfigurationError

SQLITE_FILE: Final = "gossip.sqlite3"
KEY_FILE: Final = "identity.pem"
"""In the data directory: the node's private key, PKCS #8 in PEM, mode 0600."""
ELSEWHERE_FILE: Final = "database"
"""In the data directory: names the server's database that has the state. Missing for SQLite."""
SHIPPED_APPS: Final = frozenset({"admin", "auth", "contenttypes", "gossip"})
"""The apps with tables in an unchanged project. The tables of any other app are its owner's."""
MOVE_GUIDE: Final = "docs/django/databases.md"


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
    """Whether two items of `DATABASES` name the same database in the same words."""
    parts = ("NAME", "HOST", "PORT")
    return all(str(one.get(part, "")) == str(other.get(part, "")) for part in parts)


def unsupported(alias: str) -> str | None:
    """Return why a node cannot keep its state in this kind of database, if that is so."""
    if (connection := connections[alias]).vendor in {"sqlite", "postgresql"}:
        return None
    # Use `vendor`: MySQL's backend would connect to the server for `display_name`.
    return (
        f"DATABASES[{alias!r}] is {connection.vendor}, but a node needs SQLite or PostgreSQL."
        " Remove that alias to use an SQLite file in the node's data directory"
    )


def external_database(data_dir: Path) -> str | None:
    """Return the server's database that has the state of this directory's node, if any."""
    try:
        return (data_dir / ELSEWHERE_FILE).read_text(errors="replace").strip()
    except OSError:
        # If the file exists but cannot be read, neither can the database.
        return None


def outdated_sqlite(data_dir: Path, alias: str) -> str | None:
    """Return a refusal if the node would use SQLite, although its state is on a server."""
    if not (server := external_database(data_dir)) or connections[alias].vendor != "sqlite":
        return None
    if alias == "default":
        return (
            f"the state of this node is in {server}, and DATABASE_URL is not set: set it, in single"
            f" quotes where a shell reads it; or remove {data_dir / ELSEWHERE_FILE} to go back to"
            " SQLite, which lacks the keys, the users and all other rows of that server"
        )
    return (
        f"the state of this node is in gossip_entry and the other tables gossip_* of {server}, and"
        f" DATABASES[{alias!r}] is SQLite: move the state as {MOVE_GUIDE} says; a node on several"
        " machines stays on PostgreSQL, by `node_url`"
    )


def keep_location(data_dir: Path, *, alias: str = "default") -> None:
    """Write down where the state is, if it is on a server. Raises `ConfigurationError`."""
    if connections[alias].vendor == "sqlite":
        return
    file = data_dir / ELSEWHERE_FILE
    try:
        file.touch(mode=0o600)
        file.write_text(f"{database_name(alias)}\n")
    except OSError as error:
        raise ConfigurationError(f"{file} cannot be written ({error.strerror})") from error


def unused_state(data_dir: Path, *, alias: str = "default") -> str | None:
    """Return a warning if the directory's SQLite file has a state, and the node uses another."""
    file = data_dir / SQLITE_FILE
    if _may_be(file, alias) or not _has_entries(file):
        return None
    return (
        f"{file} holds a state that is not used, because the node's database is"
        f" {database_name(alias)}: move the file to another directory, from where `gossip export`"
        " reads it, and keep it for the users and other tables in it"
    )


def _may_be(file: Path, alias: str) -> bool:
    connection = connections[alias]
    try:
        return connection.vendor == "sqlite" and file.samefile(connection.settings_dict["NAME"])
    except OSError:
        # The database of a test is in memory.
        return True


def _has_entries(file: Path) -> bool:
    try:
        # `rw` does not create a missing file; `ro` would leave two files behind.
        with closing(sqlite3.connect(f"{file.as_uri()}?mode=rw", uri=True)) as database:
            [found] = database.execute("SELECT EXISTS (SELECT 1 FROM gossip_entry)").fetchone()
            return bool(found)
    except sqlite3.Error:
        return False
