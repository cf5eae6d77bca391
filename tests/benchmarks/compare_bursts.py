"""Compare bursts of writes in two checkouts.

Run `python -m tests.benchmarks.compare_bursts ../old`.

This measures only the rows for consecutive writes from the table of cluster sizes. The clusters run
one after the other, so that each has the machine to itself, as it does for that table. The
requirements of both checkouts must be installed for this interpreter.
"""

import argparse
import asyncio
import signal
from itertools import count
from pathlib import Path

from tests.benchmarks import many
from tests.benchmarks.case import Values
from tests.benchmarks.contenders import watched
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import ROOT


async def _measure(cluster: Cluster) -> Values:
    turns = count()
    async with watched(cluster) as ours:
        # The table's bursts also follow single writes, so the cluster has already forwarded some.
        for _ in range(many.WRITES):
            await many.write(ours, next(turns))
        return await many.bursts(ours, turns) | {"lost": ours.lost}


def main() -> None:
    """Measure this checkout, and then the one that is named on the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.compare_bursts")
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--nodes", type=int, default=100, help="the size of each cluster")
    options = parser.parse_args()
    if not (options.checkout / "manage.py").is_file():
        parser.error(f"{options.checkout} isn't a checkout, because it has no manage.py")
    if options.nodes < 2:
        parser.error("there must be at least two nodes")
    # Handle SIGTERM like Ctrl-C, so that the cleanup code stops every node.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for checkout in ROOT, options.checkout.resolve():
        with many.started(options.nodes, 10, checkout) as (cluster, _):
            values = asyncio.run(_measure(cluster))
        print(f"{checkout}, {options.nodes} nodes")
        for name in "row", "cpu", "lost":
            figure = many.FIGURES[name]
            print(f"  {figure.what}: {figure.write(name, values)}", flush=True)


if __name__ == "__main__":
    main()
