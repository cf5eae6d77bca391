"""The status page of a node under Daphne, while its worker starts and after it has stopped."""

from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect

from tests.support.clients.chromium import Visit
from tests.support.clients.raw_sockets import listens
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def test_page_follows_worker_and_shows_no_member_as_active_without_it(browser, tmp_path):
    peer = NodeProcess(free_port(), tmp_path / "peer")
    settings = {"GOSSIP_BOOTSTRAP_PEERS": peer.url}
    node = ScaledNode(tmp_path / "node", web=1, workers=1, settings=settings)
    [web], [worker] = node.web, node.workers
    with ExitStack() as stack:
        stack.callback(node.kill)
        stack.callback(peer.kill)
        node.redis.start()
        web.start()
        eventually(lambda: listens(web.port))
        visit = stack.enter_context(closing(Visit(browser, web.port)))
        visit.silence_expected = True
        page = visit.open("?view=members", live=False)
        expect(page.locator("#waiting")).to_contain_text("Checking again")

        # The node can't become ready yet, because its bootstrap peer isn't running.
        worker.start()
        page.wait_for_selector("#members")
        assert not web.client.is_ready()

        peer.bring_up()
        expect(page.locator("#counts")).to_have_text("2 active")
        eventually(lambda: node.cached_status()["members"])
        worker.kill()
        peer.kill()
        expect(page.locator("#members .badge")).to_have_text(["unknown"] * 2)
        expect(page.locator("#members")).not_to_contain_text("in sync")
