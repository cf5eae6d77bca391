"""The simulator's `Services` must treat every call in the same way as `gossip.services`.

Each test makes one call through both implementations, for every combination of the node's phase and
the state of the key. It compares the response, the request that reaches the core, and whether the
call had to wait. The core is a stub, because its behaviour is the same on both sides anyway.
"""

import asyncio
from contextlib import suppress
from itertools import product
from types import SimpleNamespace

import pytest

from gossip import services
from gossip.core.config import Config
from gossip.core.effects import Reply
from gossip.core.errors import WriteRefused
from gossip.core.events import KeyWrite, WriteRequested
from gossip.core.replica.conditions import Absent, AtVersion
from gossip.core.replica.entries import Entry
from gossip.core.replica.phases import Phase
from gossip.runtime import driver, in_process, registry
from gossip.runtime.backpressure import Writers
from gossip.runtime.interfaces import Unsure
from gossip.services import Write
from gossip.services.data import Listing, aget_partial, aslices_of
from gossip.sim import process
from gossip.sim import services as simulated
from gossip.sim.conditions import Conditions
from gossip.sim.host import Host
from gossip.sim.world import World

KEY = "prefix/key"
STORED = {
    "value": Entry(KEY, 5, b"1"),
    "expired": Entry(KEY, 5, b"1", expires_at=10),
    "deleted": Entry(KEY, 5, None),
    "missing": None,
    "damaged": None,
}
REACHED_CORE = "reached the core"


class StubNode:
    """A core that records the write requests that it receives, and refuses them."""

    stale = None
    unready = None

    def __init__(self, phase: Phase, stored: str, starting: bool, next_phase: Phase) -> None:
        self.phase, self.stored, self.starting = phase, stored, starting
        self.next_phase = next_phase
        self.advanced = False
        self.requests = []

    def advance(self) -> None:
        """End whatever a call may be waiting for."""
        self.phase, self.starting, self.advanced = self.next_phase, False, True

    def handle(self, event, now=None):
        if not isinstance(event, WriteRequested):
            return []
        self.requests.append((event.writes, event.copies))
        return [Reply(event.request, refused=REACHED_CORE)]

    def get(self, key):
        return STORED[self.stored] if key == KEY else None

    def entries(self, prefix="", after="", *, live=False):
        return filter(None, [STORED[self.stored]])

    def members(self):
        return []

    def unsure(self, key=None):
        if key == KEY and self.stored == "damaged":
            return "damaged"
        return "behind" if self.catching_up else None

    @property
    def catching_up(self):
        return self.phase.catching_up

    @property
    def caught_up(self):
        return self.phase.caught_up


async def call_real(call, node: StubNode, monkeypatch: pytest.MonkeyPatch):
    """Return the result of a call of `gossip.services`, and whether it waited."""
    loop = asyncio.get_running_loop()
    writers = Writers(
        submit=lambda event: loop.call_soon(writers.reply, *node.handle(event)),
        refused=lambda reason: None,
        congested=lambda: False,
        max_pending=10,
    )
    stub = SimpleNamespace(accepting=True, sequence=2, merging=False, writers=writers)
    interface = in_process.InProcessNode(node, stub, owner=None)
    monkeypatch.setattr(registry, "running", lambda: SimpleNamespace(interface=interface))
    task = asyncio.ensure_future(call())
    # A call that doesn't wait for the node finishes within a few iterations of the event loop.
    for _ in range(20):
        await asyncio.sleep(0)
    if not task.done():
        node.advance()
    try:
        result = await task
    except (Unsure, WriteRefused) as error:
        result = error.reason
    except services.UnknownKey:
        result = simulated.NOT_FOUND
    return result, node.advanced


def call_simulated(call, node: StubNode):
    """Return the result of a call of the simulator's `Services`, and whether it waited."""
    world = World(1, Conditions())
    config = Config(node_id="a", public_key="", gossip_endpoint=None, api_endpoint="http://a")
    host = Host("a", config, world, lambda config, rng: node)
    host.start()
    results = []
    call(host.services, results.append)
    if not (results or world.ledger.refused):
        node.advance()
        world.scheduler.run_until(1.0)
    [result] = results or world.ledger.refused
    return result, node.advanced


def reading(read):
    """Make a simulated read as the simulated clients do: if it fails, wait and try again."""

    def call(api, respond):
        def try_again():
            try:
                respond(read(api))
            except simulated.Unsure as error:
                respond(error.reason)

        with suppress(simulated.Unsure):
            return respond(read(api))
        return api.after_catch_up(try_again)

    return call


def writing(write: KeyWrite, copies=1):
    return lambda api, respond: api.write(write, copies)


def batching(write: KeyWrite, copies=1):
    return lambda api, respond: api.batch([write], copies)


async def listing(partial: bool) -> list[Entry]:
    return [entry async for step in aslices_of(Listing(partial=partial)) for entry in step]


async def delete_prefix() -> None:
    with suppress(Unsure, WriteRefused):
        await services.adelete_prefix("prefix/")


def simulated_delete_prefix(api, respond) -> None:
    api.delete_prefix("prefix/")
    api.after_catch_up(lambda: respond(None))


CALLS = {
    "get": (lambda: services.aget(KEY), reading(lambda api: api.get(KEY))),
    "get_stale": (lambda: aget_partial(KEY), reading(lambda api: api.get(KEY, allow_stale=True))),
    "list": (lambda: listing(partial=False), reading(lambda api: api.entries())),
    "list_stale": (
        lambda: listing(partial=True),
        reading(lambda api: api.entries(allow_stale=True)),
    ),
    "set": (lambda: services.aset(KEY, 2), writing(KeyWrite(KEY, b"2"))),
    "set_ttl": (lambda: services.aset(KEY, 2, ttl=3), writing(KeyWrite(KEY, b"2", None, 3_000))),
    "set_copies": (lambda: services.aset(KEY, 2, copies=2), writing(KeyWrite(KEY, b"2"), 2)),
    "set_if_absent": (
        lambda: services.aset(KEY, 2, if_absent=True),
        writing(KeyWrite(KEY, b"2", Absent())),
    ),
    "delete": (lambda: services.adelete(KEY), writing(KeyWrite(KEY, None))),
    "delete_copies": (
        lambda: services.adelete(KEY, copies="all"),
        writing(KeyWrite(KEY, None), "all"),
    ),
    "delete_if_version": (
        lambda: services.adelete(KEY, if_version=5),
        writing(KeyWrite(KEY, None, AtVersion(5))),
    ),
    "delete_prefix": (delete_prefix, simulated_delete_prefix),
    "batch_set": (lambda: services.abatch([Write(KEY, 2)]), batching(KeyWrite(KEY, b"2"))),
    "batch_set_if_absent": (
        lambda: services.abatch([Write(KEY, 2, if_version=0)]),
        batching(KeyWrite(KEY, b"2", Absent())),
    ),
    "batch_delete": (
        lambda: services.abatch([Write(KEY, delete=True)]),
        batching(KeyWrite(KEY, None)),
    ),
    "batch_delete_copies": (
        lambda: services.abatch([Write(KEY, delete=True)], copies=2),
        batching(KeyWrite(KEY, None), 2),
    ),
}


@pytest.mark.parametrize("name", CALLS)
async def test_simulated_service_function_behaves_like_the_real_one(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(in_process, "_POLL", 0.001)
    real_call, simulated_call = CALLS[name]
    for case in product(Phase, STORED, (False, True), (Phase.COMPLETE, Phase.PROVISIONAL)):
        real_node, simulated_node = StubNode(*case), StubNode(*case)
        expected = await call_real(real_call, real_node, monkeypatch)
        assert call_simulated(simulated_call, simulated_node) == expected, case
        assert simulated_node.requests == real_node.requests, case


def test_simulated_timeouts_match_real_timeouts() -> None:
    assert simulated.CATCH_UP_WITHIN == in_process.CATCH_UP_WITHIN
    assert process.SETTLE_WITHIN == driver.SETTLE_WITHIN
