"""When the driver rejects a tag, and when it drops one after a takeover."""

from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import WriteRefused
from gossip.core.events import TagRequested
from gossip.runtime.driver import Driver
from gossip.runtime.interfaces import TakenOver
from gossip.runtime.shared_tags import TagTable
from tests.support.fakes.runtime_fakes import MemoryJournal, ScriptedNode, no_fetcher

ROLE = TagRequested("role", "web", None)


class TaggedNode(ScriptedNode):
    def check_tag(self, name, value):
        if name == "refused":
            raise WriteRefused("invalid", "this tag isn't allowed")


@pytest.fixture
def node():
    return TaggedNode()


@pytest.fixture
async def driver(node):
    made = Driver(node, dialer=None, fetcher=no_fetcher, journal=MemoryJournal())
    yield made
    await made.close()


async def test_invalid_tag_is_rejected(driver, node):
    with pytest.raises(WriteRefused, match="isn't allowed"):
        await driver.tag(TagRequested("refused", "v", None))
    assert node.events == []


async def test_stopping_node_rejects_tag(driver, node):
    await driver.settle()
    with pytest.raises(WriteRefused, match="stopping"):
        await driver.tag(ROLE)
    assert node.events == []


async def test_replaced_worker_rejects_tag(driver, node):
    async def check():
        raise TakenOver("another worker runs the node")

    driver.guard = SimpleNamespace(late=True, check=check)
    with pytest.raises(WriteRefused, match="stopping"):
        await driver.tag(ROLE)
    assert node.events == []


async def test_worker_with_late_lease_accepts_tag_after_successful_check(driver, node):
    async def check():
        driver.guard.late = False

    driver.guard = SimpleNamespace(late=True, check=check)
    await driver.tag(ROLE)
    assert node.events == [ROLE]
    assert driver.tags.table.tags == {"role": ("web", None)}


async def test_invalid_tag_of_previous_worker_is_dropped_with_warning(driver, node):
    with capture_logs() as logs:
        driver.tags.begin(2, TagTable((1, 1), {"refused": ("v", None), "role": ("web", None)}))
    assert node.events == [ROLE]
    assert list(driver.tags.table.tags) == ["role"]
    assert [line["tag"] for line in logs] == ["refused"]
