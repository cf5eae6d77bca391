"""Large requests take turns."""

import asyncio

import pytest

from gossip.api import turns
from gossip.services import SendRefused


async def test_other_tasks_run_between_large_requests_and_small_ones_do_not_wait() -> None:
    order: list[str] = []

    async def request(name: str, size: int) -> None:
        await turns.take(size)
        order.append(name)
        asyncio.get_running_loop().call_soon(order.append, f"after {name}")

    large = turns.SMALL + 1
    await asyncio.gather(request("a", large), request("b", large), request("c", turns.SMALL))
    assert order == ["a", "c", "after a", "after c", "b", "after b"]


async def test_a_request_that_gets_no_turn_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turns, "PATIENCE", 0)
    await turns.take(turns.SMALL + 1)
    with pytest.raises(SendRefused) as refusal:
        await turns.take(turns.SMALL + 1)
    assert refusal.value.reason == "overloaded"
