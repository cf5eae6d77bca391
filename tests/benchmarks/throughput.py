"""Compares three ways to run a node: `rungossip`, Daphne, and Daphne with a worker and Redis."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import Connection, get, write_once
from tests.benchmarks.load import CONNECTIONS, SECONDS, requests, write
from tests.benchmarks.nodes import PATIENCE, Process, cpu, settle, single, split
from tests.benchmarks.streams import following
from tests.benchmarks.three_nodes import CHANGES, WATCHERS, watchers
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import Launch, NodeProcess, resident
from tests.support.sites.temporary_projects import Checkout

ROUNDS = 5
IDLE_SECONDS = 20
SERVERS = {"split": "Daphne, a worker and Redis", "daphne": "Daphne", "rungossip": "`rungossip`"}

_PAUSE = 0.05
"""Seconds between two writes, so that each one is replicated separately."""
_READ = get("/gossip/data/key")
_PERMISSION = "rest_framework.permissions.AllowAny"
_EDIT = {
    "gossipnode/settings.py": f"REST_FRAMEWORK['DEFAULT_PERMISSION_CLASSES'] = ['{_PERMISSION}']"
}


def throughput() -> Values:
    """Measure the nodes while they are idle, then under load, and finally with a peer each."""
    with ExitStack() as running:
        own, daphne = running.enter_context(single()), running.enter_context(single(Launch.DAPHNE))
        web, worker, redis = running.enter_context(split())
        nodes = {"rungossip": own, "daphne": daphne, "split": web}
        directory = Path(running.enter_context(TemporaryDirectory()))
        edited = running.enter_context(Checkout(directory, _EDIT))
        for node in *nodes.values(), edited:
            node.client.set("key", {"status": "active", "timestamp": 1234567890})
            settle(node)
        values = _idle({"rungossip": [own], "daphne": [daphne], "split": [web, worker, redis]})
        readers = nodes | {"long_path": edited}
        values |= _alternate("reads", readers, lambda node: _rate(node, lambda _: _READ, 200))
        values |= _alternate("writes", nodes, lambda node: _rate(node, write, 201))
        values |= _alternate("watchers", nodes, lambda node: watchers(Cluster.of([node])).elapsed)
        peers = {}
        for server, node in nodes.items():
            settings = {"GOSSIP_BOOTSTRAP_PEERS": node.url}
            peer = NodeProcess(free_port(), directory / f"peer-of-{server}", settings=settings)
            peers[node] = running.enter_context(peer)
            Cluster.of([node, peer]).wait_equal(PATIENCE)
            settle(peer)
        return values | _alternate(
            "replication", nodes, lambda node: asyncio.run(_replication(node, peers[node]))
        )


def _idle(servers: Mapping[str, Sequence[Process]]) -> Values:
    """Return the memory and the CPU time per minute of each server, summed over its processes."""
    before = {server: sum(map(cpu, processes)) for server, processes in servers.items()}
    time.sleep(IDLE_SECONDS)
    values = {}
    for server, processes in servers.items():
        values[f"{server}_cpu"] = (sum(map(cpu, processes)) - before[server]) * 60 / IDLE_SECONDS
        values[f"{server}_memory"] = sum(resident(process.pid) for process in processes)
    return values


def _alternate(
    name: str, nodes: Mapping[str, NodeProcess], measure: Callable[[NodeProcess], float]
) -> Values:
    """Alternate between the servers, so that other load on the machine affects them equally."""
    samples: dict[str, list[float]] = defaultdict(list)
    for _ in range(ROUNDS):
        for server, node in nodes.items():
            samples[server].append(measure(node))
    return {f"{server}_{name}": median(each) for server, each in samples.items()}


def _rate(node: NodeProcess, make: Callable[[int], bytes], status: int) -> float:
    load = requests([node.port], make, status=status, connections=CONNECTIONS, seconds=SECONDS)
    return asyncio.run(load).per_second


async def _replication(node: NodeProcess, peer: NodeProcess) -> float:
    """Return the median seconds from sending a write to `node` until `peer` reports the change."""
    times = []
    path = "/gossip/events?types=data_set&prefix=replicated"
    async with asyncio.timeout(PATIENCE), following(peer.port, path) as stream:
        with closing(await Connection.open(node.port)) as connection:
            for number in range(CHANGES):
                await asyncio.sleep(_PAUSE)
                began = time.perf_counter()
                writing = asyncio.create_task(write_once(connection, "replicated", number))
                await stream.events()
                times.append(time.perf_counter() - began)
                await writing
    return median(times)


def _rows(name: str, what: str, unit: Unit, method: str) -> dict[str, Figure]:
    """Return a figure for each server."""
    return {
        f"{server}_{name}": Figure(f"{what} with {title}", unit, method)
        for server, title in SERVERS.items()
    }


CASE = Case(
    "Servers",
    "This benchmark compares three ways to run a node: `rungossip` alone, Daphne alone, and Daphne"
    " with a worker (`rungossip --no-web`) and Redis. The node has no peers, except when"
    f" replication is measured. For reads and writes, a client opens {CONNECTIONS} connections and"
    f" sends one request at a time on each, for {SECONDS} s. Each result under load is the median"
    f" of {ROUNDS} runs, and the runs alternate between the servers.",
    throughput,
    {
        **_rows("reads", "Reads", Unit.PER_SECOND, "`GET /gossip/data/:key` for one small value."),
        "long_path_reads": Figure(
            "Reads with `rungossip`, through Django's middleware",
            Unit.PER_SECOND,
            "To send the same requests through the middleware, the benchmark adds"
            " `DEFAULT_PERMISSION_CLASSES` to the `REST_FRAMEWORK` setting.",
        ),
        **_rows("writes", "Durable writes", Unit.PER_SECOND, "`POST /gossip/data`."),
        **_rows(
            "replication",
            "Replicating a write",
            Unit.MILLISECONDS,
            "Time from sending a write until a watcher on a second node receives it. That node"
            f" runs `rungossip` alone. Each run takes the median of {CHANGES} writes.",
        ),
        **_rows(
            "watchers",
            f"Notifying {WATCHERS:,} watchers",
            Unit.MILLISECONDS,
            "Time from sending a write until every client of `GET /gossip/events` has received"
            f" it. Each run takes the median of {CHANGES} writes.",
        ),
        **_rows(
            "cpu",
            "Idle CPU time per minute",
            Unit.SECONDS,
            f"Total of all the node's processes, including Redis. Measured for {IDLE_SECONDS} s"
            " and scaled to a minute.",
        ),
        **_rows(
            "memory",
            "Idle memory",
            Unit.MEGABYTES,
            "Total resident memory of all the node's processes, including Redis, before any load.",
        ),
    },
)
