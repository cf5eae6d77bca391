"""What it costs a node to take entries from its peers: a whole state, and a burst of writes."""

import asyncio
import time
from pathlib import Path
from statistics import median

from gossip.stores.location import SQLITE_FILE
from tests.benchmarks.http import Connection
from tests.benchmarks.load import arrays, flood, masked
from tests.benchmarks.nodes import cluster, settle
from tests.benchmarks.spreading import seen, single_writes, write_once
from tests.support.cluster import Cluster
from tests.support.process import NodeProcess
from tests.support.waiting import eventually

VALUE = "x" * 198
"""200 bytes as JSON."""
AT_ONCE = 50_000
PATIENCE = 200
NODES = 20
IN_A_ROW = 500
BURSTS = 3
SINGLE_WRITES = 40


def joining(keys: int = 1_000_000) -> dict[str, float]:
    """Let an empty node join one with a million keys of 200 bytes, and count what it writes."""
    with cluster(2) as nodes:
        full, newcomer = nodes.nodes
        newcomer.kill()
        newcomer.forget()
        version = time.time_ns() // 1_000_000
        # One connection for all would be closed before its end, because it never answers.
        for part in range(keys // AT_ONCE):
            stream = arrays(f"key-{part}", AT_ONCE, version, turn=1, value=VALUE)
            flood(full.port, [masked(stream)])
        settle(full)
        newcomer.start()
        newcomer.wait_ready(within=PATIENCE)
        eventually(lambda: newcomer.client.stats()["keys"] == keys, within=PATIENCE, pause=0.1)
        settle(newcomer)
        return {
            "joining_cpu_seconds": newcomer.cpu_seconds(),
            "joining_bytes_written": _bytes_written(newcomer),
            "joining_database_bytes": (newcomer.data_dir / SQLITE_FILE).stat().st_size,
        }


def _bytes_written(node: NodeProcess) -> int:
    """Return the bytes that the process has sent to a disk; Linux counts none on tmpfs."""
    lines = Path(f"/proc/{node.pid}/io").read_text().splitlines()
    return int(dict(line.split(": ") for line in lines)["write_bytes"])


def burst() -> dict[str, float]:
    """Write at one of 20 nodes: single keys, then 500 in a row."""
    with cluster(NODES) as nodes:
        single = asyncio.run(single_writes(nodes, SINGLE_WRITES))
        used = _receivers_cpu_seconds(nodes)
        bursts = [asyncio.run(_in_a_row(nodes, turn)) for turn in range(BURSTS)]
        used = _receivers_cpu_seconds(nodes) - used
        return {
            "one_write_on_20_nodes": median(single),
            "500_writes_on_20_nodes": median(bursts),
            "500_writes_cpu_per_receiver": used / BURSTS / (NODES - 1),
        }


def _receivers_cpu_seconds(nodes: Cluster) -> float:
    return sum(node.cpu_seconds() for node in nodes.nodes[1:])


async def _in_a_row(nodes: Cluster, turn: int) -> float:
    """Seconds from the first write until every node returns the last; each awaits its answer."""
    writer, *others = [await Connection.open(node.port) for node in nodes]
    before = [client.stats()["keys"] for client in nodes.clients]
    began = time.perf_counter()
    for number in range(IN_A_ROW):
        last = await write_once(writer, f"burst-{turn}-{number}", number)
    await asyncio.gather(*(seen(other, last) for other in others))
    seconds = time.perf_counter() - began
    if [client.stats()["keys"] - IN_A_ROW for client in nodes.clients] != before:
        raise RuntimeError("a node has the last write, but not all before it")
    for connection in (writer, *others):
        connection.close()
    return seconds


CASES = {"joining": joining, "burst": burst}
