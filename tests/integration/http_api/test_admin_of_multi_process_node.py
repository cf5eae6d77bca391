"""The admin of a node that runs as Daphne and a worker, with Redis and PostgreSQL."""

from contextlib import ExitStack, closing

import httpx2
import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.clients.admin_browser import Browser, make_user
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.postgres_databases import migrate
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

ENTRIES, MEMBERS, HISTORY, NODE = (
    f"/admin/gossip/{name}row/" for name in ("entry", "peer", "history", "node")
)


def test_admin_works_with_daphne_worker_redis_and_postgres(tmp_path, postgres_server):
    url = postgres_server.url(postgres_server.new_database())
    migrate(url)
    node = ScaledNode(
        tmp_path / "scaled", web=1, workers=1, settings=SETTINGS | {"DATABASE_URL": url}
    )
    settings = SETTINGS | {"GOSSIP_BOOTSTRAP_PEERS": node.url, "GOSSIP_NODE_NAME": "zulu"}
    peer = NodeProcess(free_port(), tmp_path / "peer", settings=settings)
    [web], [worker] = node.web, node.workers
    with ExitStack() as stack:
        stack.callback(node.kill)
        stack.callback(peer.kill)
        node.bring_up()
        peer.bring_up()
        peer_id = peer.client.node_id()
        eventually(lambda: web.client.statuses().get(peer_id) == "active")
        assert make_user(web) == ""
        browser = stack.enter_context(closing(Browser(web)))
        assert "Log out" in browser.log_in().text

        added = browser.post(f"{ENTRIES}add/", key="motd", value="1", seen="0")
        assert "was added successfully" in added.text
        eventually(lambda: peer.client.data().get("motd") == 1)

        pages = {
            "/admin/": "Members",
            "/admin/gossip/": "Entries",
            NODE: "GOSSIP_FANOUT",
            MEMBERS: "zulu",
            f"{MEMBERS}{peer_id}/change/": "Recent history",
            f"{MEMBERS}{peer_id}/history/": "Change history",
            f"{MEMBERS}forget/?node_id={peer_id}": "zulu",
            HISTORY: "result_list",
            ENTRIES: "motd",
            f"{ENTRIES}add/": "Plain text",
            f"{ENTRIES}motd/change/": "Plain text",
            f"{ENTRIES}motd/history/": "Added.",
            f"{ENTRIES}motd/delete/": "on all nodes",
        }
        for path, text in pages.items():
            assert text in browser.get(path), path

        changed = browser.post(f"{ENTRIES}motd/change/", value="a\r\nb", as_text="on")
        assert "was changed successfully" in changed.text
        eventually(lambda: peer.client.data().get("motd") == "a\nb")
        deleted = browser.post(f"{ENTRIES}motd/delete/", post="yes")
        assert "was deleted successfully" in deleted.text
        eventually(lambda: "motd" not in peer.client.data())

        peer.kill()
        eventually(lambda: "Forget…" in browser.get(MEMBERS))
        forgotten = browser.post(f"{MEMBERS}forget/?node_id={peer_id}")
        assert "Forgotten: zulu" in forgotten.text
        assert "zulu" in browser.get("/admin/")
        eventually(lambda: "zulu" in browser.get(HISTORY))

        # Without its worker, each page either opens with a warning or explains why it can't.
        worker.kill()
        eventually(lambda: 'class="warning"' in browser.get(f"{ENTRIES}add/"))
        for path in pages:
            assert browser.status(path) in {httpx2.codes.OK, httpx2.codes.SERVICE_UNAVAILABLE}, path
        refused = browser.post(f"{ENTRIES}add/", key="late", value="1", seen="0")
        assert refused.status_code == httpx2.codes.OK
        assert "errorlist" in refused.text
