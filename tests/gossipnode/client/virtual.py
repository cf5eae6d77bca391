"""A virtual clock, and fake responses to the client's health probes."""

from collections.abc import Iterable, Mapping

import httpx2

from gossipnode.client.failover import Probe
from tests.gossipnode.client.responses import answer

SILENT = "silent"


class Clock:
    """A virtual clock. Calling it returns `now`, which tests advance by hand."""

    now = 1_000.0

    def __call__(self) -> float:
        return self.now


def respond(probes: Iterable[Probe], marks: Mapping[int, str]) -> list[int]:
    """Complete each probe with a fake response, and return the indexes of the probed nodes.

    `marks` maps a node to its `Gossip-Stale` header, or to `SILENT` for a timeout. All other nodes
    respond as healthy.
    """
    probed: list[int] = []
    for probe in probes:
        probed.append(probe.node)
        mark = marks.get(probe.node)
        response = answer(200, b"", "HEAD", **({"Gossip-Stale": mark} if mark else {}))
        probe.finish(httpx2.ReadTimeout("") if mark == SILENT else response)
    return probed
