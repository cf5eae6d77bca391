"""A client with the URLs of three real nodes, which are killed and frozen in turn."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from gossipnode.client import AnswerLost, Client, Unreachable, Write
from gossipnode.client import watch as following
from tests.support.clients.both_clients import Connect, Waited
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

DEAD = f"http://127.0.0.1:{CLOSED}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("several"), 3) as nodes:
        yield nodes


@pytest.mark.full
def test_reads_and_watches_continue_while_each_node_is_frozen_or_killed(
    cluster: Cluster,
) -> None:
    urls = ",".join(map(url, cluster))
    # Use a very long request timeout, so that the test passes only if the short failover timeouts
    # detect the frozen node.
    blocking, waited = Client(urls, timeout=600), Waited(urls, timeout=600)
    clients = blocking, waited
    blocking.set("service/limit", 0)
    cluster.wait_equal()
    watches = [client.watch("service/", current=True) for client in clients]
    assert [next(watch).value for watch in watches] == [0, 0]
    numbers = count(1)

    def serve(index: int, number: int) -> None:
        assert next(watches[index]).value == number
        eventually(lambda: getattr(clients[index].get("service/limit"), "value", None) == number)

    with ThreadPoolExecutor(2) as threads:
        for is_frozen in (True, False):
            for index, node in enumerate(cluster):
                node.pause() if is_frozen else node.kill()
                try:
                    number = next(numbers)
                    cluster.nodes[index - 1].client.set("service/limit", number)
                    for served in [threads.submit(serve, each, number) for each in (0, 1)]:
                        served.result(30)
                finally:
                    node.resume() if is_frozen else node.bring_up()
    cluster.wait_whole()
    for client in clients:
        client.close()


def test_only_unconditional_writes_fail_over(
    connect: Connect, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    # With `within=0`, this is all the time that the node has to respond.
    monkeypatch.setattr(following, "DEADLINE_SLACK", DEADLINE)
    client = connect([DEAD, url(cluster.nodes[0])], retries=0)
    version = client.set("turning", 1).version
    assert client.wait("turning", within=0).version == version
    for write in (
        lambda: client.set("turning", 2, if_version=version),
        lambda: client.set("absent", 2, if_absent=True),
        lambda: client.delete("turning", if_version=version),
        lambda: client.batch([Write("other", 1), Write("turning", 2, if_version=version)]),
    ):
        with pytest.raises(Unreachable, match=str(CLOSED)):
            write()
    assert client.delete("turning") > version


def test_write_to_frozen_node_is_not_retried_and_next_write_fails_over(
    cluster: Cluster,
) -> None:
    first, second, _ = cluster
    with Client([url(first), url(second)], timeout=5) as client, first.paused():
        with pytest.raises(AnswerLost):
            client.set("lost", 1)
        client.set("next", 1)
        assert client.get("lost") is None


def test_unreachable_error_lists_every_url(connect: Connect) -> None:
    client = connect(f"{DEAD}, http://localhost:{CLOSED}", retries=0)
    for ask in (client.health, lambda: client.set("a", 1), lambda: next(client.watch())):
        with pytest.raises(Unreachable, match=r"(?=.*127\.0\.0\.1)(?=.*localhost)"):
            ask()


def test_watch_members_reports_member_leaving_and_rejoining(
    connect: Connect, cluster: Cluster
) -> None:
    cluster.wait_whole()
    last = cluster.nodes[2]
    members = connect(f"{DEAD},{url(cluster.nodes[0])}").watch_members(current=True)
    assert {next(members).api_endpoint for _ in cluster} == set(map(url, cluster))
    statuses = (member.status for member in members if member.api_endpoint == url(last))
    last.stop()
    assert "inactive" in statuses
    last.bring_up()
    assert "active" in statuses
