"""The registry of the one node that a process runs."""

import pytest

from gossip.runtime import registry
from tests.support.fakes.fake_node import FakeHandle, FakeNode


async def test_only_one_node_can_be_registered_at_once() -> None:
    first, second = FakeHandle(FakeNode()), FakeHandle(FakeNode())
    assert registry.running() is None
    registry.register(first)
    with pytest.raises(RuntimeError, match="runs a node already"):
        registry.register(second)
    registry.unregister(second)
    assert registry.running() is first
    registry.unregister(first)
    assert registry.running() is None


async def test_draining_process_keeps_draining_after_its_node_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(registry, "_draining", False)
    first, second = FakeHandle(FakeNode()), FakeHandle(FakeNode())
    registry.register(first)
    assert not registry.draining()
    await registry.drain(0)
    assert registry.draining()
    registry.unregister(first)
    registry.register(second)
    assert registry.draining()
    registry.unregister(second)
