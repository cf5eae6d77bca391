"""A node that serves a backup rejects everything that would change or leave it."""

from dataclasses import replace

import pytest

from gossip.core.errors import WriteRefused
from gossip.core.machine.message_items import Outgoing
from gossip.runtime.engine import Engine
from gossip.runtime.message_queue import SendRefused
from tests.support.fakes.runtime_fakes import memory_components


@pytest.fixture
async def offline():
    engine = Engine(replace(memory_components(), offline_dir="/backup"))
    await engine.prepare()
    await engine.begin()
    yield engine.interface
    await engine.finish()


async def test_offline_node_rejects_message(offline):
    with pytest.raises(SendRefused, match="/backup") as refusal:
        await offline.send([Outgoing("topic", b"1")])
    assert refusal.value.reason == "offline"


async def test_offline_node_rejects_write(offline):
    with pytest.raises(WriteRefused, match="/backup") as refusal:
        await offline.write("k", b"1")
    assert refusal.value.reason == "offline"


async def test_offline_node_rejects_tag(offline):
    with pytest.raises(WriteRefused, match="/backup") as refusal:
        await offline.tag("role", "web", None)
    assert refusal.value.reason == "offline"
