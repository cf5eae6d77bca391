"""Chooses and creates the data directory, and keeps a laptop's store out of clusters.

The default is `data/<PORT>`, so two nodes in one checkout need only two ports. But Django's users
expect a server to have the database that `migrate` and the shell have, whatever its port. So these
processes take the directory of the commands: a standalone `daphne` without a port, a standalone
`runserver`, and each process of a site in development that serves no peers.

The default directory lies within the project, so a deployment may copy it. The values that a
developer has tried would then replace those of the cluster. To prevent that, a default directory
that was created in development has a mark.
"""
# ruff: noqa: PTH110  # `Path.exists` would raise for the directory of another user

import os
from collections.abc import MutableMapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

from django.conf import settings

from gossip.conf.loading import load
from gossip.conf.settings import DEFAULT_PORT, NodeSettings
from gossip.core.errors import ConfigurationError
from gossip.core.wire.addresses import names_loopback, place
from gossip.stores.files import create_once, prepare_directory
from gossip.stores.location import ELSEWHERE_FILE, KEY_FILE, SQLITE_FILE
from gossip.utils.log import get_logger

MARK: Final = "development"
"""The file that marks a data directory from development."""
_MARK_TEXT: Final = (
    b"This store is from development, and joins no cluster while this file exists.\n"
)

_log = get_logger()


def shared_with_commands(node: NodeSettings, their_port: int) -> Path:
    """Return the directory of the commands, unless these settings are those of another node."""
    has_own = node.data_dir_given or os.path.exists(node.data_dir)
    if has_own or their_port in local_peer_ports(node):
        return node.data_dir
    return node.data_dir.with_name(str(their_port))


def local_peer_ports(node: NodeSettings) -> set[int]:
    """Return the ports of the bootstrap peers on this machine, which must be other nodes."""
    own_host = place(node.gossip_public_url or node.public_url).host
    peers = node.bootstrap_peers
    return {place(url).port for url in peers if names_loopback(url) or place(url).host == own_host}


def share_in(environ: MutableMapping[str, str]) -> None:
    """Give a standalone server the directory of `manage.py`, before its settings are read.

    Raises `ConfigurationError`.
    """
    node = load(environ, Path())
    if node.data_dir_given:
        return
    chosen = shared_with_commands(node, DEFAULT_PORT)
    environ["GOSSIP_DATA_DIR"] = str(chosen)
    theirs = chosen.with_name(str(DEFAULT_PORT))
    if chosen != theirs and _has_store(theirs):
        detail = f"`manage.py` has another node, in {theirs}: PORT={node.port} gives it this one"
        _warn_once("other_data_dir", chosen, detail)


def prepare(node: NodeSettings) -> None:
    """Create the directory, and mark a new store in development. Raises `ConfigurationError`."""
    prepare_directory(node.data_dir)
    if not _is_empty_default(node):
        return
    if not settings.DEBUG:
        detail = "a new release folder or image will lose this store: set GOSSIP_DATA_DIR"
        _warn_once("default_data_dir", node.data_dir, detail)
    elif node.allows_development:
        try:
            create_once(node.data_dir / MARK, _MARK_TEXT)
        except OSError as error:
            raise ConfigurationError(f"{node.data_dir} cannot be written: {error}") from error


def refusal(node: NodeSettings) -> str | None:
    """Return why this process may neither run nor read its store, if that is so."""
    joins = node.bootstrap_peers or node.found_after is None
    # The first node of a cluster has no bootstrap peers. But a laptop may have these settings too.
    names_cluster = node.cluster or node.cluster_keys_file or node.members_file
    if not (joins or (names_cluster and not settings.DEBUG)) or not _is_marked(node):
        return None
    return (
        f"{node.data_dir} was created in development, and its values would replace those of the"
        f" cluster: delete that directory, or only its file `{MARK}` if you want to spread them"
    )


def is_deployed_from_development(node: NodeSettings) -> bool:
    """Whether `DEBUG` is off and the store has the mark. No node can then join this one."""
    return not settings.DEBUG and _is_marked(node)


def warn_of_surprises(node: NodeSettings) -> None:
    """Log, once in a process, if the directory may not have the values that its user expects."""
    if is_deployed_from_development(node):
        detail = (
            "this store has values from development, so its node works only alone: delete its file"
            f" `{MARK}` to keep the values and admit peers, or the directory to lose all values"
        )
        _warn_once("development_store", node.data_dir, detail)
    if _is_empty_default(node):
        with suppress(OSError):
            if other := min(filter(_has_store, node.data_dir.parent.iterdir()), default=None):
                detail = f"it is empty, while {other} has a store: GOSSIP_DATA_DIR chooses one"
                _warn_once("other_data_dir", node.data_dir, detail)


def _is_marked(node: NodeSettings) -> bool:
    return os.path.exists(node.data_dir / MARK)


def _is_empty_default(node: NodeSettings) -> bool:
    """Whether a site has its default directory, and no store in it."""
    return node.embedded and not (node.data_dir_given or _has_store(node.data_dir))


def _has_store(directory: Path) -> bool:
    return any(os.path.exists(directory / name) for name in (SQLITE_FILE, ELSEWHERE_FILE, KEY_FILE))


@lru_cache
def _warn_once(event: str, directory: Path, detail: str) -> None:
    _log.warning(event, data_dir=str(directory), detail=detail)
