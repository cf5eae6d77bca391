"""Gives cluster keys to real nodes, and checks which keys the nodes accept."""

from collections.abc import Iterable
from pathlib import Path

from gossip.conf.cluster_key import read_key
from tests.support.nodes.node_process import NodeProcess

NOT_ADMITTED = 4401


def give(nodes: Iterable[NodeProcess], *keys: str) -> None:
    """Write these cluster keys to each node's keys file, and configure the node to use the file."""
    for node in nodes:
        file = keys_file(node)
        file.write_text("\n".join(keys))
        file.chmod(0o600)
        node.settings["GOSSIP_CLUSTER_KEYS_FILE"] = str(file)


def keys_file(node: NodeProcess) -> Path:
    return node.data_dir.with_name(f"{node.data_dir.name}.keys")


def all_accept(nodes: Iterable[NodeProcess], *keys: str) -> bool:
    """Return whether every node reports that all these nodes accept exactly these cluster keys."""
    names = [key.name for text in keys if (key := read_key(text))]
    ids = {node.client.node_id() for node in nodes}
    reported = [
        peer["clusterKeys"]
        for node in nodes
        for peer in node.client.get("/gossip/peers").json["peers"]
        if peer["nodeId"] in ids
    ]
    return all(each == names for each in reported)
