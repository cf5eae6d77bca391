"""Parses `DATABASE_URL`, and builds Django's settings for SQLite or PostgreSQL."""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

from gossip.conf.parsers import InvalidValue, Parser, password_problem
from gossip.conf.redis_url import PERCENT_ENCODE
from gossip.core.errors import ConfigurationError
from gossip.stores.location import SQLITE_FILE
from gossip.stores.sqlite import Connection

SCHEMES: Final = ("postgres", "postgresql")
OPTIONS: Final = (
    *("application_name", "channel_binding", "connect_timeout", "host", "passfile"),
    *("sslcert", "sslcrl", "sslkey", "sslmode", "sslrootcert"),
)
"""The libpq options that `DATABASE_URL` may contain. `host` is for a Unix socket's directory."""
SESSION: Final = " ".join(
    f"-c {name}={value}"
    for name, value in {
        # Acknowledged writes must be on disk, whatever the server's default.
        "synchronous_commit": "on",
        # Wait as long for a lock as we do with SQLite (its `timeout` option).
        "lock_timeout": "5s",
        # Our transactions take milliseconds. End the session of a process that freezes in the
        # middle of one, or its locks would stop another process from taking over. This must be less
        # than `lock_timeout`, because the other process waits only that long.
        "idle_in_transaction_session_timeout": "3s",
    }.items()
)
CONNECTION: Final = {
    "application_name": "gossipnode",
    "options": SESSION,
    # Use prepared statements to speed up batches of writes: the SQL is sent once, and after that
    # only the values. This is one reason why we don't support connection poolers such as PgBouncer.
    "server_side_binding": True,
    "prepare_threshold": 2,
    # Detect within about 10 seconds that the server is unreachable or has silently disappeared.
    "connect_timeout": 10,
    "keepalives_idle": 5,
    "keepalives_interval": 2,
    "keepalives_count": 3,
    "tcp_user_timeout": 10_000,
}


@dataclass(frozen=True, kw_only=True)
class Database:
    """A database on a PostgreSQL server. libpq uses its defaults for the fields that are empty."""

    name: str
    host: str = ""
    port: int | None = None
    user: str = ""
    password: str = field(default="", repr=False)
    options: tuple[tuple[str, str], ...] = ()


def postgres() -> Parser[Database]:
    """Return the parser of `DATABASE_URL`."""
    return Parser(_parse_url, "a URL of the form postgres://user:password@host:port/name")


def _parse_url(text: str) -> Database:
    try:
        url = urlsplit(text)
        options = dict(parse_qsl(url.query, keep_blank_values=True, strict_parsing=bool(url.query)))
        database = Database(
            name=unquote(url.path.removeprefix("/"), errors="strict"),
            host=options.pop("host", "") or unquote(url.hostname or "", errors="strict"),
            port=url.port,
            user=unquote(url.username or "", errors="strict"),
            password=unquote(url.password or "", errors="strict"),
            options=tuple(options.items()),
        )
    except ValueError:
        has_special = re.search(r"://.*[/?#%\[\]].*@", text)
        raise InvalidValue(text, PERCENT_ENCODE if has_special else "") from None
    if "://" not in text or url.scheme not in SCHEMES:
        raise InvalidValue(text)
    if problem := _problem(database, url.fragment):
        raise InvalidValue(text, password_problem(text) or problem)
    return database


def _problem(database: Database, fragment: str) -> str | None:
    options = dict(database.options)
    parts = (database.name, database.host, database.user, database.password, *options.values())
    if fragment or not "".join(parts).isprintable():
        return "The URL can't contain # or unprintable characters."
    if not database.name or "/" in database.name:
        return "The URL must end with the database name, as in postgres://user@host/name."
    if not all(option in OPTIONS and value for option, value in options.items()):
        return f"Each option needs a value, and must be one of {', '.join(OPTIONS)}."
    return None


def settings_of(
    database: Database | None, data_dir: Path, environ: Mapping[str, str] = os.environ
) -> dict[str, Any]:
    """Return a `DATABASES` entry for this PostgreSQL database, or for SQLite if it is None.

    Raises `ConfigurationError` if the PostgreSQL driver is missing, or if `DATABASE_URL` seems to
    be unset because of a shell quoting mistake.
    """
    if database is not None:
        return _postgres(database)
    _refuse_lost_url(environ)
    return sqlite_in(data_dir)


def _refuse_lost_url(environ: Mapping[str, str]) -> None:
    """Raise `ConfigurationError` if `DATABASE_URL` seems to be unset because it wasn't quoted.

    Otherwise, the node would fall back to a local SQLite file that is empty or outdated.
    """
    # Look for a URL option that has become an environment variable. A shell splits an unquoted
    # `DATABASE_URL=…?a=b&sslmode=require` at the `&`, and ends up setting only `sslmode`.
    if rest := next((name for name in OPTIONS if name != "host" and name in environ), None):
        raise ConfigurationError(
            f"DATABASE_URL is not set, but {rest} is, so a shell probably split the URL at an `&`."
            " Put the URL in single quotes, as in DATABASE_URL='postgres://…'. If you meant to use"
            f" SQLite, unset {rest}."
        )


def sqlite_in(data_dir: Path) -> dict[str, Any]:
    """Return an item of `DATABASES` for the SQLite file in this directory."""
    return {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": data_dir / SQLITE_FILE,
        "OPTIONS": {
            # With `synchronous=FULL`, a commit survives a power failure. macOS also needs
            # `fullfsync` for that, which flushes the drive's cache. Other systems ignore it.
            "init_command": "PRAGMA fullfsync=ON; PRAGMA checkpoint_fullfsync=ON;"
            " PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL;"
            # The write-ahead log grows while another program keeps a read open. Shrink it to 8 MiB
            # afterwards. That is twice its usual size, so ordinary writes rarely truncate it.
            " PRAGMA journal_size_limit=8388608;",
            # Acquire the write lock when a transaction begins. Otherwise, a transaction that reads
            # and then writes would fail instead of waiting for a concurrent writer.
            "transaction_mode": "IMMEDIATE",
            "timeout": 5,
            "factory": Connection,
        },
    }


def _postgres(database: Database) -> dict[str, Any]:
    _require_driver()
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": database.name,
        "USER": database.user,
        "PASSWORD": database.password,
        "HOST": database.host,
        "PORT": "" if database.port is None else str(database.port),
        "OPTIONS": CONNECTION | dict(database.options),
    }


def usual_options(database: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `OPTIONS` of a `DATABASES` entry, without the node's default options.

    Those defaults are tuned for the node's few, short statements, and could make other apps'
    queries fail.
    """
    options = dict(database.get("OPTIONS", {}))
    if options.get("factory") is Connection:
        ours = sqlite_in(Path())["OPTIONS"]
    elif SESSION in options.get("options", ""):
        # Remove only our session settings from the string. The project may have appended its own,
        # such as `search_path`.
        options["options"] = options["options"].replace(SESSION, "")
        ours = CONNECTION | {"options": ""}
    else:
        return options
    return {name: value for name, value in options.items() if (name, value) not in ours.items()}


def _require_driver() -> None:
    try:
        import psycopg  # noqa: F401
    except ImportError as error:
        raise ConfigurationError(
            "The node is configured to use PostgreSQL, but the driver can't be imported"
            f" ({' '.join(str(error).split())}). Install it with `pip install"
            " 'psycopg[binary]'`."
        ) from None
