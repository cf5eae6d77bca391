"""A trouble between two real nodes causes one warning on each node's terminal."""

import re
import signal
import time

import pytest

from gossip.host.status_messages import HEALTH_POLL
from tests.support.clients.terminal import OnTerminal
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def on_terminal(node):
    return OnTerminal(node.command(), env=node.environment())


def warnings(terminal):
    return re.findall(r"(?m)^[\d:]+ (?:WARNING|ERROR) .*", terminal.text)


def wait_for_reason(node, words):
    """Wait for a health reason, and then give the terminal time to show it."""
    eventually(lambda: words in node.client.get("/gossip/health").body.decode())
    time.sleep(4 * HEALTH_POLL)


@pytest.fixture
def nodes(tmp_path):
    first, second = (NodeProcess(port, tmp_path / str(port)) for port in free_ports(2))
    second.settings = {"GOSSIP_BOOTSTRAP_PEERS": first.url}
    return first, second


def test_bootstrap_peer_that_leaves_causes_one_warning(nodes):
    first, second = nodes
    with on_terminal(first) as leaving:
        leaving.wait_for("Ready.")
        with on_terminal(second) as terminal:
            terminal.wait_for("Ready.")
            leaving.stop(signal.SIGINT, timeout=60)
            wait_for_reason(second, "has left")
            with first:
                eventually(lambda: terminal.text.count(" joined.") == 2)
                [warning] = warnings(terminal)
    assert "has left" in warning
    assert "keeps trying" in warning
    assert not re.search("[Cc]orrect|URL", terminal.text)


def test_wrong_cluster_key_causes_one_warning_on_each_node(nodes, tmp_path_factory):
    for node in nodes:
        node.settings = {**node.settings, **with_key(tmp_path_factory.mktemp("key"))}
    first, second = nodes
    with on_terminal(first) as accepting:
        accepting.wait_for("Ready.")
        with on_terminal(second) as dialing:
            dialing.wait_for("[not_admitted]")
            accepting.wait_for("[not_admitted]")
            wait_for_reason(second, "refused:")
            for terminal in (accepting, dialing):
                [warning] = warnings(terminal)
                assert "GOSSIP_CLUSTER_KEYS_FILE" in warning
