"""Chooses and creates the data directory, and keeps development data out of clusters.

The default directory is `data/<PORT>`, so two nodes in one checkout need only different ports.
However, Django users expect a server to use the same database as `migrate` and `shell`, whatever
its port. So `runserver` and `daphne` sometimes use the directory of those commands instead of their
own port's. `borrow` and `share_in` implement this.

A default directory is lost when a site is deployed into a new folder, or when a standalone node is
started from another directory, and the node would then be ready but empty. So a site with `DEBUG`
off doesn't create one (`require`), and a standalone node that isn't started in a project uses the
user's state directory (`outside_project`). A default directory that already exists is always used.

A deployment may also copy a directory that is inside the project to production. A developer's test
values would then replace the cluster's values. To prevent that, a marker file is added to such a
directory if it is created in development, and a node with that marker refuses to start with
bootstrap peers. With `DEBUG` off, it also rejects incoming peers. The marker is created only in the
user's own Django project, not for a standalone node.
"""

import os
from collections.abc import Mapping, MutableMapping
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Final

from django.conf import settings

from gossip.conf.dotenv import dotenv_assignments
from gossip.conf.fields import text_of
from gossip.conf.loading import BORROWED_DIR, load
from gossip.conf.settings import DEFAULT_PORT, NodeSettings
from gossip.conf.variables import FIELDS
from gossip.core.errors import ConfigurationError, StartRefused
from gossip.core.members.addresses import names_loopback, place
from gossip.logs.logger import get_logger
from gossip.stores.files import create_once, is_missing, prepare_directory
from gossip.stores.location import ELSEWHERE_FILE, KEY_FILE, SQLITE_FILE, external_database

MARK: Final = "development"
"""The name of the marker file in a data directory that was created in development."""
_MARK_TEXT: Final = (
    b"This data is from development. The node joins no cluster while this file exists.\n"
)
_STORE_FILES: Final = (SQLITE_FILE, ELSEWHERE_FILE, KEY_FILE)

reported: Final[set[Path]] = set()
"""The other data directories that this process has named in an `other_data_dir` warning."""

_log = get_logger()


def borrow(node: NodeSettings, theirs: Path) -> NodeSettings:
    """Return settings for `runserver` with the data directory changed to `theirs`.

    `theirs` is the directory that the project's other `manage.py` commands use. This logs a warning
    if the original directory, `data/<PORT>`, has data that will now be unused.
    """
    if theirs != node.data_dir and _has_store(node.data_dir):
        detail = (
            f"`runserver` uses {theirs}, like the other `manage.py` commands, and ignores the data"
            f" in {node.data_dir}. To use that data instead, set GOSSIP_DATA_DIR={node.data_dir}."
        )
        _warn_once("other_data_dir", theirs, detail)
    return replace(node, data_dir=theirs)


def outside_project(node: NodeSettings) -> NodeSettings:
    """Move a standalone node's new default directory to the user's state directory.

    The settings are returned unchanged if `data/<PORT>` exists, or would be next to a `manage.py`.
    They are also unchanged if `data` is a mount point or a link, which was set up to keep the data,
    or if this user may not enter `data`, which may then contain the node's directory.
    Raises `ConfigurationError` if the user has no home directory.
    """
    return node if "data_dir" in node.given else replace(node, data_dir=_located(node.data_dir))


def _located(default: Path) -> Path:
    if default.exists() or (default.parent.parent / "manage.py").exists():
        return default
    is_closed = default.parent.exists() and not is_missing(default)
    is_preferred = is_closed or default.parent.is_mount() or default.parent.is_symlink()
    # The XDG Base Directory Specification requires programs to ignore a relative path.
    for state in os.environ.get("XDG_STATE_HOME", ""), os.path.expanduser("~/.local/state"):  # noqa: PTH111  (`Path` raises)
        if Path(state).is_absolute():
            moved = Path(state, "gossipnode", default.name)
            return default if is_preferred and not moved.exists() else moved
    if is_preferred:
        return default
    raise ConfigurationError(
        "This user has no home directory in which to keep the node's data. Set GOSSIP_DATA_DIR."
    )


def local_peer_ports(node: NodeSettings) -> set[int]:
    """Return the ports of the bootstrap peers whose host is localhost or this node's own host."""
    own_host = place(node.gossip_public_url or node.public_url).host
    peers = node.bootstrap_peers
    return {place(url).port for url in peers if names_loopback(url) or place(url).host == own_host}


def share_in(environ: MutableMapping[str, str]) -> None:
    """Make a standalone server use the same data directory as the other `manage.py` commands.

    Those commands use the directory of the default port. The server keeps its own `data/<PORT>`
    instead if that already exists, or if the default port belongs to a bootstrap peer on this
    machine. This does nothing if `GOSSIP_DATA_DIR` is set.

    Call this before the settings are loaded. Raises `ConfigurationError`.
    """
    # Validate only the environment variables that determine the data directory. Others may still be
    # missing, because Django's settings may load a `.env` file later.
    names = ("PORT", "GOSSIP_DATA_DIR", "PUBLIC_URL", "GOSSIP_PUBLIC_URL", "GOSSIP_BOOTSTRAP_PEERS")
    node = load({name: environ.get(name, "") for name in names}, Path())
    if "data_dir" in node.given:
        return
    ours, theirs = _located(node.data_dir), _located(node.data_dir.with_name(str(DEFAULT_PORT)))
    has_own = ours.exists() or DEFAULT_PORT in local_peer_ports(node)
    chosen = ours if has_own else theirs
    # Store the directory in an internal variable. If we set `GOSSIP_DATA_DIR` itself, a later
    # `load_dotenv()` would ignore the user's value for it in `.env`.
    environ[BORROWED_DIR.format(port=node.port)] = str(chosen)
    if chosen != theirs and _has_store(theirs):
        detail = (
            f"This server uses the data directory {chosen}, but `manage.py` commands use {theirs},"
            f" which belongs to another node. To run a command on this node, set PORT={node.port}."
        )
        warn_of_others(chosen, [theirs], detail)


def warn_of_port_in_dotenv(environ: Mapping[str, str]) -> None:
    """Warn if `PORT` in a `.env` file would give the other commands another data directory.

    Call this after a standalone server has set `PORT` from its command line. That happens before
    the settings can call `load_dotenv()`, which doesn't replace a variable that is already set. The
    server therefore ignores the port in the file, while commands such as `shell` use it.
    """
    # Skip the warning if `PORT` can't be parsed, as with `PORT=${WEB_PORT}`. We then can't tell
    # which directory the other commands will use. `unread_dotenv` reports an undecodable file.
    with suppress(ConfigurationError):
        in_file = dotenv_assignments(Path())
        if not text_of(in_file, "PORT") or "GOSSIP_DATA_DIR" in in_file:
            return
        their_port, our_port = FIELDS["port"].read(in_file), FIELDS["port"].read(environ)
        default = FIELDS["data_dir"].read({}, our_port)
        ours = Path(environ.get(BORROWED_DIR.format(port=our_port), default))
        if ours.name != str(their_port) and not text_of(environ, "GOSSIP_DATA_DIR"):
            detail = (
                f".env sets PORT={their_port}, but this server chooses its port and its data"
                " directory before the settings can load that file. If your settings load .env,"
                f" other commands use {ours.with_name(str(their_port))} instead. Set PORT in the"
                " shell, or set GOSSIP_DATA_DIR."
            )
            _warn_once("other_data_dir", ours, detail)


def warn_of_ignored_port(node: NodeSettings, of_commands: NodeSettings) -> None:
    """Warn if `runserver` and the other `manage.py` commands use different data directories.

    The default directory is `data/<PORT>`, but `runserver` ignores the `PORT` variable.

    Args:
        node: The settings of `runserver`, which listens on its default port.
        of_commands: The settings that the site's other commands get.
    """
    if node.data_dir != of_commands.data_dir:
        detail = (
            f"runserver ignores PORT={of_commands.port}, so it uses the data directory"
            f" {node.data_dir} while other commands use {of_commands.data_dir}. Run `manage.py"
            f" runserver {of_commands.port}`, or set GOSSIP_DATA_DIR."
        )
        _warn_once("other_data_dir", node.data_dir, detail)


def why_required(node: NodeSettings) -> str | None:
    """Return an error message if a site with `DEBUG` off has no data directory, or else None."""
    is_given = "data_dir" in node.given
    if not node.embedded or settings.DEBUG or is_given or not is_missing(node.data_dir):
        return None
    return (
        f"DEBUG is off, and the default data directory {node.data_dir} doesn't exist. Set"
        " GOSSIP_DATA_DIR to a directory that survives deployments. If an earlier deployment has"
        " the node's data, first move the contents of its data directory there."
    )


def require(node: NodeSettings) -> None:
    """Raise `StartRefused` if a site with `DEBUG` off has no data directory.

    Call this before anything that may create the directory.
    """
    if why := why_required(node):
        raise StartRefused(why)


def prepare(node: NodeSettings) -> None:
    """Create the data directory. In development, add a marker file that keeps it out of clusters.

    The marker is added only to a directory that is inside the project and has no data yet. The node
    must be in the user's own Django project, run alone, and have `DEBUG` on.

    Raises `ConfigurationError` if the directory must not be created, or can't be written.
    """
    require(node)
    prepare_directory(node.data_dir)
    _warn_if_empty(node)
    is_development = settings.DEBUG and node.allows_development
    if is_development and _is_in_project(node) and not _has_store(node.data_dir):
        try:
            create_once(node.data_dir / MARK, _MARK_TEXT)
        except OSError as error:
            raise ConfigurationError(
                f"Can't create a file in the data directory {node.data_dir} ({error.strerror})."
                " Check its permissions and free space, or set another GOSSIP_DATA_DIR."
            ) from error


def refusal(node: NodeSettings) -> str | None:
    """Return an error message if development data is about to be used in a cluster, or else None.

    If there is a message, this process must neither run the node nor read its database.
    """
    joins = node.bootstrap_peers or node.found_after is None
    # A cluster's first node has no bootstrap peers. So a cluster name, keys file or members file
    # also shows that the node belongs to a cluster. These settings count only if `DEBUG` is off,
    # because a developer's machine may have them too.
    names_cluster = node.cluster or node.cluster_keys_file or node.members_file
    if not (joins or (names_cluster and not settings.DEBUG)) or not _is_marked(node):
        return None
    return (
        f"{node.data_dir} was created in development, and its test data could overwrite the"
        f" cluster's data. {remedies(node)}"
    )


def remedies(node: NodeSettings) -> str:
    """Return advice on how to either discard the development data or allow it into the cluster."""
    drop = "delete that directory"
    if server := external_database(node.data_dir):
        drop = f"switch from {server} to an empty database, and then {drop}"
    return f"To discard the data, {drop}. To replicate it, delete only {node.data_dir / MARK}."


def is_deployed_from_development(node: NodeSettings) -> bool:
    """Return True if `DEBUG` is off but the data directory has the development marker file.

    Such a node rejects incoming connections from peers.
    """
    return not settings.DEBUG and _is_marked(node)


def warn_of_surprises(node: NodeSettings) -> None:
    """Log a warning if the data directory may not hold the data that the user expects.

    Each warning is logged only once per process.
    """
    if is_deployed_from_development(node):
        detail = (
            f"The node rejects all peers, because its data directory {node.data_dir} was created"
            f" in development and DEBUG is now off. {remedies(node)}"
        )
        _warn_once("development_store", node.data_dir, detail)
    _warn_if_empty(node)
    warn_of_ignored_url(node)


def warn_of_ignored_url(node: NodeSettings) -> None:
    """Warn once if a site in development has `GOSSIP_URL`, but reads its own data directory.

    This isn't an error, because the variable may be meant for the command or for a `Client`.
    """
    if settings.DEBUG and node.allows_development and text_of(os.environ, "GOSSIP_URL"):
        detail = (
            f"gossip.services ignores GOSSIP_URL, and uses the data directory {node.data_dir}."
            " To read the node at that URL, use gossipnode.client. See docs/django/client.md."
        )
        _warn_once("url_ignored", node.data_dir, detail)


def neighbors(node: NodeSettings) -> list[Path]:
    """Return the default directories that have data, except those that are `reported`."""
    with suppress(OSError):
        found = set() if "data_dir" in node.given else set(node.data_dir.parent.iterdir())
        return sorted(filter(_has_store, found - reported))
    return []


def warn_of_others(ours: Path, others: list[Path], detail: str) -> None:
    """Log `other_data_dir`, and record that the directories in `others` need no further warning."""
    _warn_once("other_data_dir", ours, detail)
    reported.update(each.absolute() for each in others)


def _warn_if_empty(node: NodeSettings) -> None:
    # Don't warn for a new standalone node with bootstrap peers. It is expected to be empty, because
    # it downloads the data from them.
    is_surprise = is_empty_default(node) and (node.embedded or not node.bootstrap_peers)
    if is_surprise and (others := neighbors(node)):
        places = " and in ".join(map(str, others))
        detail = (
            f"The data directory {node.data_dir} is empty, but there is data in {places}."
            " If you meant to use that data, set GOSSIP_DATA_DIR to its directory."
        )
        if node.redis_url:
            detail += " A second node needs its own GOSSIP_REDIS_PREFIX."
        warn_of_others(node.data_dir, others, detail)


def _is_in_project(node: NodeSettings) -> bool:
    if "data_dir" not in node.given:
        return True
    project = getattr(settings, "BASE_DIR", None)
    return project is not None and node.data_dir.resolve().is_relative_to(Path(project).resolve())


def _is_marked(node: NodeSettings) -> bool:
    return (node.data_dir / MARK).exists()


def is_empty_default(node: NodeSettings) -> bool:
    """Return True if `GOSSIP_DATA_DIR` is unset and the default directory has no node data yet."""
    files = (node.data_dir / name for name in _STORE_FILES)
    return "data_dir" not in node.given and all(map(is_missing, files))


def _has_store(directory: Path) -> bool:
    return any((directory / name).exists() for name in _STORE_FILES)


@lru_cache
def _warn_once(event: str, directory: Path, detail: str) -> None:
    _log.warning(event, data_dir=str(directory), detail=detail)
