"""Checks that `Traffic` predicts a cluster's data correctly. The upgrade tests depend on that."""

import threading

import pytest

from tests.support.clients.background_writes import Traffic
from tests.support.clients.node_client import Client
from tests.support.nodes.cluster import Cluster
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full


@pytest.fixture
def nodes(tmp_path):
    """Start two nodes that aren't connected to each other."""
    first, second = Cluster(tmp_path, 2, settings={"GOSSIP_BOOTSTRAP_PEERS": ""})
    with first, second:
        yield first, second


def test_expected_data_is_correct_when_replication_is_delayed(nodes):
    first, second = nodes
    with Traffic([first.client, second.client], pause=0.001) as traffic:
        eventually(lambda: len(traffic.deleted) >= 10)
    assert second.stop() == 0
    second.settings["GOSSIP_BOOTSTRAP_PEERS"] = first.url
    second.bring_up()
    traffic.wait_replicated([first.client, second.client])


def test_lost_write_is_reported_even_if_key_was_due_to_be_deleted(nodes):
    first, second = nodes
    with Traffic([first.client], pause=0.001) as traffic:
        eventually(lambda: len(traffic.expected) >= 10)
        traffic.clients = [second.client]
        lost = sorted(first.client.data("key/"))
        # Wait until a newer key has been deleted. `Traffic` deletes keys from oldest to newest, so
        # by then it has had its chance to remove the lost keys from `expected` by mistake.
        eventually(lambda: max(traffic.deleted.copy(), default="") > lost[-1])
    with pytest.raises(AssertionError) as failure:
        traffic.wait_replicated([second.client], within=0)
    assert f"missing keys {lost}" in str(failure.value)


def test_replacing_clients_waits_for_request_in_progress(nodes):
    first, second = nodes
    sending, release = threading.Event(), threading.Event()

    class SlowClient(Client):
        def post(self, key, value):
            sending.set()
            release.wait()
            return super().post(key, value)

    with Traffic([SlowClient(first.port)]) as traffic:
        assert sending.wait(DEADLINE)
        # The assignment blocks this thread, so another thread has to release the request.
        threading.Timer(0.2, release.set).start()
        traffic.clients = [second.client]
        assert "key/00001" in traffic.expected
