"""Measures one node's reads and writes per second, under `rungossip` and under Daphne."""

import asyncio
from collections import defaultdict
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import msgspec

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.benchmarks.http import get, post
from tests.benchmarks.load import requests
from tests.benchmarks.nodes import single
from tests.support.node_process import Launch
from tests.support.temporary_projects import Checkout

CONNECTIONS = 32
SECONDS = 1
ROUNDS = 5

_encode = msgspec.json.Encoder().encode
_READ = get("/gossip/data/key")
_PERMISSION = "rest_framework.permissions.AllowAny"
_EDIT = {
    "gossipnode/settings.py": f"REST_FRAMEWORK['DEFAULT_PERMISSION_CLASSES'] = ['{_PERMISSION}']"
}


def throughput() -> Values:
    """Alternate between the servers, so that other load on the machine affects them equally."""
    rates: dict[str, list[float]] = defaultdict(list)
    loads = ("reads", lambda _: _READ, 200), ("writes", write, 201)
    with (
        single() as own,
        single(Launch.DAPHNE) as daphne,
        TemporaryDirectory() as directory,
        Checkout(Path(directory), _EDIT) as edited,
    ):
        nodes = {"rungossip": own, "daphne": daphne, "long_path": edited}
        for node in nodes.values():
            node.client.set("key", {"status": "active", "timestamp": 1234567890})
        for _ in range(ROUNDS):
            for server, node in nodes.items():
                for name, make, status in loads[:1] if node is edited else loads:
                    load = requests(
                        [node.port], make, status=status, connections=CONNECTIONS, seconds=SECONDS
                    )
                    rates[f"{server}_{name}"].append(asyncio.run(load).per_second)
    return {name: median(each) for name, each in rates.items()}


def write(number: int) -> bytes:
    """The request that writes the key with this number."""
    return post(_encode({"key": f"key-{number}", "value": number}))


_READS = "`GET /gossip/data/:key` for one small value."
_WRITES = "`POST /gossip/data`."
CASE = Case(
    "Servers",
    "This benchmark compares the web server that is built into `rungossip` with Daphne, on a"
    f" node that has no peers. A client opens {CONNECTIONS} connections and sends one request at"
    f" a time on each. Each result is the median of {ROUNDS} runs of {SECONDS} s, and the runs"
    " alternate between the servers. By default, API requests skip Django's middleware. [Some"
    " Django settings](reference/project.md) send them through the middleware, which is much"
    " slower.",
    throughput,
    {
        "rungossip_reads": Figure("Reads with `rungossip`", Unit.PER_SECOND, _READS),
        "daphne_reads": Figure("Reads with Daphne", Unit.PER_SECOND, _READS),
        "long_path_reads": Figure(
            "Reads with `rungossip`, through Django's middleware",
            Unit.PER_SECOND,
            f"{_READS} To send requests through the middleware, the benchmark adds"
            " `DEFAULT_PERMISSION_CLASSES` to the `REST_FRAMEWORK` setting.",
        ),
        "rungossip_writes": Figure("Durable writes with `rungossip`", Unit.PER_SECOND, _WRITES),
        "daphne_writes": Figure("Durable writes with Daphne", Unit.PER_SECOND, _WRITES),
    },
)
