"""Reads and writes a second of one node, under its own server and under Daphne."""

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
from tests.support.process import Launch
from tests.support.project import Checkout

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
    """Load the servers in turn, so that all meet the same state of the machine."""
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


_READS = "`GET /gossip/data/:key` of one small value"
_WRITES = "`POST /gossip/data`, durable"
CASE = Case(
    "Servers",
    f"One node without peers, and {CONNECTIONS} connections with one request at a time on each."
    f" Medians of {ROUNDS} loads of {SECONDS} s, at the servers in turn.",
    throughput,
    {
        "rungossip_reads": Figure("reads under `rungossip`", Unit.PER_SECOND, _READS),
        "daphne_reads": Figure("reads under Daphne", Unit.PER_SECOND, "likewise"),
        "long_path_reads": Figure(
            "reads on the long path",
            Unit.PER_SECOND,
            "likewise, under `rungossip` with a permission class that allows all",
        ),
        "rungossip_writes": Figure("writes under `rungossip`", Unit.PER_SECOND, _WRITES),
        "daphne_writes": Figure("writes under Daphne", Unit.PER_SECOND, "likewise"),
    },
)
