"""Chooses the data directory if `GOSSIP_DATA_DIR` names none.

The default is `data/<PORT>`, so two nodes in one checkout need only two ports. But Django's users
expect a server to have the database that `migrate` and the shell have, whatever its port. So a
`daphne` without a port, and `runserver`, take the directory of the commands.
"""

import os
from collections.abc import MutableMapping
from pathlib import Path

from gossip.conf.loading import load
from gossip.conf.settings import DEFAULT_PORT, NodeSettings
from gossip.core.wire.addresses import names_loopback, place


def shared_with_commands(node: NodeSettings, their_port: int) -> Path:
    """Return the directory of the commands, unless these settings are those of another node."""
    # `Path.exists` would raise for the directory of another user.
    has_own = node.data_dir_given or os.path.exists(node.data_dir)  # noqa: PTH110
    if has_own or joins_local_node(node, their_port):
        return node.data_dir
    return node.data_dir.with_name(str(their_port))


def joins_local_node(node: NodeSettings, port: int) -> bool:
    """Whether the node at this port of this machine is a bootstrap peer, and so another node."""
    own_host = place(node.gossip_public_url or node.public_url).host
    return any(
        place(url).port == port and (names_loopback(url) or place(url).host == own_host)
        for url in node.bootstrap_peers
    )


def share_in(environ: MutableMapping[str, str]) -> None:
    """Give a standalone server the directory of `manage.py`, before its settings are read.

    Raises `ConfigurationError`.
    """
    node = load(environ, Path())
    environ["GOSSIP_DATA_DIR"] = str(shared_with_commands(node, DEFAULT_PORT))
