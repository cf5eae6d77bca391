"""Copies the directory of a node, which may run: for a backup, and for `rungossip --offline`.

A copy has all that a start needs: the database, the node's key and Django's signing key. Only its
owner has access, whatever the umask.
"""

import atexit
import dataclasses
import shutil
import sqlite3
import tempfile
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from django.conf import settings
from django.db import connections

from gossip.conf import NodeSettings
from gossip.conf.secret import FILE_NAME as SECRET_FILE
from gossip.core.errors import ConfigurationError
from gossip.management.archiving import missing_keys
from gossip.management.terminating import exit_at_sigterm
from gossip.stores.files import sync_path
from gossip.stores.integrity import RowDamaged, entry_from_row, key_of
from gossip.stores.location import KEY_FILE, SQLITE_FILE
from gossip.stores.sqlite import uri_to_read

_OTHER_FILES: Final = (KEY_FILE, SECRET_FILE)


def back_up(directory: str) -> str:
    """Copy the node's directory to a new one, completely or not at all.

    Returns a message for the operator. Raises `ConfigurationError` and `OSError`; the first also
    for a copy that lacks keys or has damaged rows. It stays, because all its other rows are of use.
    """
    target = Path(directory)
    if target.exists():
        raise ConfigurationError(f"{target} exists: name a new directory for each backup")
    target.parent.mkdir(parents=True, exist_ok=True)
    try:
        # Before the copy: afterwards the node may have caught up.
        why = missing_keys()
    except ConfigurationError as error:
        why = str(error)
    with exit_at_sigterm():
        # `mkdtemp` gives access to the owner only.
        made = Path(tempfile.mkdtemp(dir=target.parent, prefix=f".{target.name}."))
        try:
            _copy(settings.GOSSIP, made)
            damage = _damage(made / SQLITE_FILE)
            for path in (*made.iterdir(), made):
                sync_path(path)
            made.rename(target)
        except BaseException:
            shutil.rmtree(made, ignore_errors=True)
            raise
    # A directory that we may write to but not list cannot be flushed.
    with suppress(PermissionError):
        sync_path(target.parent)
    copied = f"copied {settings.GOSSIP.data_dir} to {target}"
    if damage:
        raise ConfigurationError(f"{copied}, but {damage}; restart the node and back it up again")
    if why:
        raise ConfigurationError(f"{copied}, but entries may be missing: {why}")
    return copied


def left_out() -> str:
    """Return what a backup lacks."""
    others = [alias for alias in settings.DATABASES if alias != settings.GOSSIP.database_alias]
    text = "a backup leaves out your settings, cluster keys and uploaded files"
    if others:
        text += f", and your tables and users in these databases: {', '.join(others)}"
    return text


def go_offline() -> None:
    """Make the node of this process show a copy of its directory, and contact no peer.

    The directory itself may be in use, or be a backup that must not change. The copy is deleted
    when the process ends. Raises `ConfigurationError` and `OSError`.
    """
    node = settings.GOSSIP
    copy = Path(tempfile.mkdtemp(prefix="gossipnode-offline-"))
    atexit.register(shutil.rmtree, copy, ignore_errors=True)
    _copy(node, copy)
    with closing(sqlite3.connect(copy / SQLITE_FILE)) as database, database:
        # Otherwise the node would dial them at its start.
        database.execute("DELETE FROM gossip_peer")
    connections.settings[node.database_alias]["NAME"] = copy / SQLITE_FILE
    settings.GOSSIP = dataclasses.replace(
        node,
        data_dir=copy,
        offline=str(node.data_dir),
        bootstrap_peers=(),
        gossip_public_url=None,
        redis_url=None,
    )


def _copy(node: NodeSettings, target: Path) -> None:
    database = connections.settings[node.database_alias]
    if not database["ENGINE"].endswith("sqlite3"):
        raise ConfigurationError(
            "the state of this node is on a database server: copy it with the tools of that, or by"
            " `gossip export`"
        )
    file = Path(database["NAME"]).absolute()
    if not file.exists():
        raise ConfigurationError(f"there is no {file}: set GOSSIP_DATA_DIR as the node has it")
    try:
        _copy_files(file, node.data_dir, target)
    except (OSError, sqlite3.Error) as error:
        raise ConfigurationError(f"{node.data_dir} cannot be copied: {error}") from error


def _copy_files(database_file: Path, data_dir: Path, target: Path) -> None:
    # SQLite would create a file that others can read.
    (target / SQLITE_FILE).touch(mode=0o600)
    with (
        closing(sqlite3.connect(uri_to_read(database_file), uri=True)) as database,
        closing(sqlite3.connect(target / SQLITE_FILE)) as copy,
    ):
        database.backup(copy)
        # In WAL mode, which the copy inherits, readers need to write beside the file.
        copy.execute("PRAGMA journal_mode=DELETE")
    for name in _OTHER_FILES:
        if (data_dir / name).exists():
            shutil.copyfile(data_dir / name, target / name)
            (target / name).chmod(0o600)


def _damage(copy: Path) -> str | None:
    """Return what is damaged in the copy of a database, if anything. It may be of any release."""
    # Imported here: models need Django's apps, which are loaded once a command runs.
    from gossip.stores.damage import named
    from gossip.stores.row_scan import lenient
    from gossip.stores.rows import ENTRY_COLUMNS

    # The first release has no column for signatures.
    query = f"SELECT {', '.join(ENTRY_COLUMNS)}, NULL FROM gossip_entry"  # noqa: S608
    keys = []
    with closing(sqlite3.connect(copy)) as database:
        database.text_factory = lenient
        try:
            [verdict] = database.execute("PRAGMA integrity_check").fetchone()
            if verdict != "ok":
                return f"the database is damaged ({' '.join(verdict.split())[:200]!a})"
            for row in database.execute(query):
                try:
                    entry_from_row(row)
                except RowDamaged:
                    keys.append(key_of(row) or "")
        except sqlite3.Error as error:
            return f"its entries cannot be read ({error})"
    return f"the rows of these keys are damaged: {named(keys)}" if keys else None
