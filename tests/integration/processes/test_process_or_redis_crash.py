"""A multi-process node loses no acknowledged write when one of its processes or Redis fails."""

import threading
from collections.abc import Sequence
from typing import Self

import pytest

from tests.support.clients.node_client import Client
from tests.support.clients.writes_during_faults import audited, standing_by, written_to
from tests.support.network.network_fault_proxy import Network, Trouble
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import Mixed, Worker
from tests.support.waiting import eventually


def test_the_standby_replaces_a_killed_worker_and_the_node_stays_a_member(mixed: Mixed) -> None:
    node_id = mixed.scaled.clients[0].node_id()
    with audited(mixed), written_to(mixed) as load:
        active = mixed.scaled.active
        active.kill()
        mixed.scaled.wait_for_active(active)
        load.wait_for_more()
        for node in mixed.single_process:
            # Peers may suspect the node during the takeover, but must not mark it as lost.
            assert node.client.statuses()[node_id] in {"active", "suspected"}
        mixed.wait_whole()


def test_metrics_and_health_show_the_active_worker_and_a_missing_standby(mixed: Mixed) -> None:
    client, active = mixed.scaled.clients[0], mixed.scaled.active
    (standby,) = (worker for worker in mixed.scaled.workers if worker is not active)

    def metrics() -> str:
        return client.get("/metrics").body.decode()

    eventually(lambda: f':{active.pid}"}} 1.0' in metrics())
    eventually(lambda: "gossip_standby_timestamp_seconds 0.0" not in metrics())
    assert client.health()["reasons"] == []
    standby.kill()
    eventually(lambda: client.health()["reasons"])
    (reason,) = client.health()["reasons"]
    assert reason.startswith("standby: none since 20")
    assert "gossip_standby_timestamp_seconds 0.0" in metrics()
    standby.start()
    eventually(lambda: client.health()["reasons"] == [])


def test_a_stopping_worker_hands_over_and_the_node_stays_active(mixed: Mixed) -> None:
    node_id = mixed.scaled.clients[0].node_id()
    with audited(mixed), written_to(mixed) as load:
        active = mixed.scaled.active
        assert active.stop() == 0
        mixed.scaled.wait_for_active(active)
        load.wait_for_more()
        for node in mixed.single_process:
            assert node.client.statuses()[node_id] == "active"
        mixed.wait_whole()


def test_a_node_stays_a_member_when_a_web_process_is_killed(mixed: Mixed) -> None:
    node_id = mixed.scaled.clients[1].node_id()
    with audited(mixed), written_to(mixed) as load:
        mixed.scaled.web[0].kill()
        load.wait_for_more()
        for node in mixed.single_process:
            assert node.client.statuses()[node_id] in {"active", "suspected"}
        mixed.revive()


class Balancer:
    """A load balancer that picks among the web processes that passed its last readiness check."""

    def __init__(self, clients: Sequence[Client]) -> None:
        self._clients = clients
        self._ready = list(clients)
        self._stop = threading.Event()
        self._looking = threading.Thread(target=self._poll, daemon=True)

    def __enter__(self) -> Self:
        self._looking.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._looking.join()

    def choose(self, number: int) -> Client:
        ready = self._ready
        return ready[number % len(ready)]

    def _poll(self) -> None:
        while not self._stop.wait(0.05):
            self._ready = [client for client in self._clients if client.is_ready()]


@pytest.mark.full
def test_a_rolling_restart_of_web_processes_fails_no_request(mixed: Mixed) -> None:
    with (
        Balancer(mixed.scaled.clients) as balancer,
        audited(mixed),
        written_to(mixed, balancer.choose) as load,
    ):
        for process in mixed.scaled.web:
            assert process.stop() == 0
            process.bring_up()
            load.wait_for_more()
    assert (load.ledger.refused, load.ledger.unanswered) == (0, 0)


def test_no_request_fails_while_redis_restarts_empty_or_hangs(mixed: Mixed) -> None:
    active = mixed.scaled.active
    with audited(mixed), written_to(mixed) as load:
        mixed.scaled.redis.restart()
        load.wait_for_more()
        with mixed.scaled.redis.paused():
            load.wait_for_more()
            assert all(client.is_ready() for client in mixed.scaled.clients)
        load.wait_for_more()
    assert mixed.scaled.active is active
    assert (load.ledger.refused, load.ledger.unanswered) == (0, 0)


def test_reads_without_worker_succeed_with_age_header(mixed: Mixed) -> None:
    client = mixed.scaled.clients[0]
    client.set("known", 1)
    for worker in mixed.scaled.workers:
        worker.kill()
    eventually(lambda: client.post("new", 1).status == 503)
    read = client.read("known")
    assert (read.status, read.json["data"]) == (200, 1)
    eventually(lambda: int(client.read("known").headers.get("Age", "0")) > 0)
    assert not client.is_ready()
    (reason,) = client.health()["reasons"]
    assert reason.startswith("worker: ")


@pytest.mark.full
def test_standby_replaces_worker_that_is_cut_off_from_redis(mixed: Mixed) -> None:
    scaled = mixed.scaled
    port = free_port()
    first = scaled.active
    directory = scaled.data_dir.with_name(f"cut-off-{port}")
    url = {"GOSSIP_REDIS_URL": f"redis://127.0.0.1:{port}"}
    cut_off = Worker(first.port, directory, settings=first.settings | url)
    with (
        Network([(port, scaled.redis.port)]) as network,
        audited(mixed),
        written_to(mixed) as load,
        standing_by(mixed, cut_off),
    ):
        assert first.stop() == 0
        scaled.wait_for_active(first)
        first.start()
        eventually(first.has_its_part)
        load.wait_for_more()
        network.disturb_node(Trouble.HALF_OPEN, 0, 0)
        scaled.wait_for_active(cut_off)
        assert cut_off.wait_ended() == 1
        load.wait_for_more()
