"""Check a rolling upgrade of real nodes from the last release, during writes and deletes.

python -m tests.proofs.prove_upgrade

Each seed selects a cluster with a cluster key. Seed 1 has 40 nodes, which must form a full mesh.
Seed 2 has 80 nodes, which is too many for a full mesh, and seed 3 has five.
"""

import random
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from gossip.core.limits import Limits
from tests.compatibility.interop.upgrade_traffic import UpgradeTraffic
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.proofs import proof
from tests.support.waiting import eventually

SIZES = (40, 80, 5)
"""The number of nodes for each seed."""
WHOLE = "whole"
CALM = 20.0
"""How many seconds to count connection attempts for, once half of the nodes are upgraded."""
MOST_DIALS = 3
"""The most connection attempts allowed in `CALM` seconds, averaged over the nodes.

Some are expected, because a node in a partial mesh opens a connection every 30 seconds.
"""
PATIENCE = 120.0


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed, which chooses the size of the cluster and the order of the nodes."""

    keys: int
    deletes: int
    dials: float


def prove(seed: int, at: str) -> Run:
    """Run one seed."""
    began = time.monotonic()
    size = SIZES[(seed - 1) % len(SIZES)]
    with TemporaryDirectory() as directory:
        old = checkout(Path(directory, "code"), NEWEST_RELEASE)
        nodes = Cluster(Path(directory), size, settings=with_key(Path(directory)))
        try:
            for place, node in enumerate(nodes):
                node.settings["GOSSIP_BOOTSTRAP_PEERS"] = nodes.nodes[0].url
                run_from(node, old)
                node.start()
                # If all start at once, they overload the cores and suspect each other.
                nodes.nodes[max(0, place - 2)].wait_ready(PATIENCE)
            nodes.wait_whole()
            traffic, dials = _upgrade(nodes, random.Random(seed))
            traffic.wait_replicated(nodes.clients, within=PATIENCE)
            for client in nodes.clients:
                if size <= Limits().full_mesh:
                    eventually(lambda: client.stats()["links"] == size - 1, within=PATIENCE)  # noqa: B023
        finally:
            nodes.kill()
    return Run(
        revision=at,
        seed=seed,
        outcome=WHOLE if dials <= MOST_DIALS else "dialed again and again",
        keys=len(traffic.expected),
        deletes=len(traffic.deleted) + len(traffic.quickly_deleted),
        dials=dials,
        seconds=round(time.monotonic() - began, 1),
    )


def _upgrade(nodes: Cluster, rng: random.Random) -> tuple[UpgradeTraffic, float]:
    """Upgrade the nodes in random order while clients write and delete keys.

    Return the traffic, and the average number of connection attempts that a node made in `CALM`
    seconds at the halfway point.
    """
    dials = 0.0
    # Every node stores every write, so a large cluster on one machine needs a lower rate.
    with UpgradeTraffic(nodes.clients, pause=0.5 if len(nodes) > 5 else 0.03) as traffic:
        for done, node in enumerate(rng.sample(nodes.nodes, len(nodes)), 1):
            with traffic.replacing(node.client):
                assert node.stop(PATIENCE) == 0
                run_from(node, None)
                node.bring_up()
            if done == len(nodes) // 2:
                nodes.wait_whole()
                before = _dials(nodes)
                time.sleep(CALM)
                dials = (_dials(nodes) - before) / len(nodes)
    nodes.wait_whole()
    return traffic, dials


def _dials(nodes: Cluster) -> int:
    return sum(client.stats()["dials"] for client in nodes.clients)


if __name__ == "__main__":
    upgrade = proof.Proof("upgrade", prove, "gossip", "gossipnode", holds=WHOLE, seeds=len(SIZES))
    sys.exit(upgrade.main())
