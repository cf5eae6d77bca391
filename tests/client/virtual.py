"""A clock that tests move, and nodes that respond to probes as a test says."""

from collections.abc import Iterable, Mapping

import httpx

from gossipnode.client.failover import Probe
from tests.client.responses import answer

SILENT = "silent"


class Clock:
    """Call it for the time."""

    now = 1_000.0

    def __call__(self) -> float:
        return self.now


def respond(probes: Iterable[Probe], marks: Mapping[int, str]) -> list[int]:
    """Finish the probes with these marks, or none; return the nodes that got one."""
    probed: list[int] = []
    for probe in probes:
        probed.append(probe.node)
        mark = marks.get(probe.node)
        response = answer(200, b"", "HEAD", **({"Gossip-Stale": mark} if mark else {}))
        probe.finish(httpx.ReadTimeout("") if mark == SILENT else response)
    return probed
