"""Tests how a node's other processes react when the worker exits or freezes."""

import http.client
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode, Worker
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.sites.python_process import Shell, shell
from tests.support.waiting import eventually


class Processes:
    """The workers of one node without Redis, and a Python shell that is attached to that node."""

    def __init__(self, directory: Path, held: ExitStack) -> None:
        self._directory, self._held, self._port = directory, held, free_port()
        self.settings = {**SETTINGS, "GOSSIP_DATA_DIR": str(directory / "data")}
        self.first = self.worker("first")
        self.shell: Shell = held.enter_context(shell(self.first))
        eventually(lambda: self.shell("connect()"))

    def worker(self, name: str) -> Worker:
        made = Worker(self._port, self._directory / name, settings=self.settings)
        self._held.callback(made.kill)
        made.start()
        return made

    def standby(self, name: str) -> Worker:
        made = self.worker(name)
        eventually(made.has_its_part)
        return made

    def tags_at(self, worker: Worker) -> dict[str, str]:
        """Wait for `worker` to take over, and return the first tags that aren't stale."""
        eventually(lambda: "event=node " in worker.output.read_text())
        fresh = "interface.client.connected and [services.tags(), interface.stale]"
        return eventually(lambda: (it := self.shell(fresh)) and it[1] is None and it)[0]


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[Processes]:
    with ExitStack() as held:
        yield Processes(tmp_path, held)


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_tags_survive_takeovers_and_restarts(processes: Processes, end: str) -> None:
    run = processes.shell
    run("services.tag('early', '1'), services.tag('removed', '1')")
    second = processes.standby("second")
    run("services.tag('late', '2', ttl=600), services.untag('removed')")
    getattr(processes.first, end)()
    assert processes.tags_at(second) == {"early": "1", "late": "2"}
    third = processes.standby("third")
    run("services.untag('early')")
    getattr(second, end)()
    assert processes.tags_at(third) == {"late": "2"}
    getattr(third, end)()
    assert processes.tags_at(processes.worker("fourth")) == {"late": "2"}


@pytest.mark.full
def test_tag_keeps_original_expiry_time_after_takeover(processes: Processes) -> None:
    second = processes.standby("second")
    began = time.monotonic()
    processes.shell("services.tag('brief', '1', ttl=8), services.tag('long', '1', ttl=18)")
    eventually(lambda: processes.shell("services.tags()") == {"long": "1"})
    processes.first.kill()
    assert processes.tags_at(second) == {"long": "1"}
    eventually(lambda: processes.shell("services.tags()") == {})
    # If the takeover had restarted the TTL, the tag would have lasted at least 8 seconds longer.
    assert 18 <= time.monotonic() - began < 18 + 8


@pytest.mark.full
def test_takeover_by_previously_frozen_standby_does_not_restore_removed_tags(
    processes: Processes,
) -> None:
    second = processes.standby("second")
    processes.shell("services.tag('removed', '1'), services.tag('other', '1')")
    second.pause()
    assert processes.shell("services.untag('other'), services.untag('removed')") == [True, True]
    processes.first.kill()
    second.resume()
    assert processes.tags_at(second) == {}


@pytest.mark.full
def test_tags_survive_restart_of_only_worker_with_redis() -> None:
    with (
        TemporaryDirectory() as directory,
        ScaledNode(Path(directory, "node"), web=1, workers=1, settings=SETTINGS) as scaled,
        shell(scaled.web[0]) as run,
    ):
        eventually(lambda: run("connect() and services.tag('role', 'shop')") is None)
        (worker,) = scaled.workers
        worker.kill()
        worker.start()
        eventually(lambda: worker.epoch)
        eventually(lambda: run("services.tags(), interface.stale") == [{"role": "shop"}, None])


@pytest.mark.full
def test_standby_preserves_tags_when_replacing_frozen_worker() -> None:
    with (
        TemporaryDirectory() as directory,
        ScaledNode(Path(directory, "node"), web=1, workers=2, settings=SETTINGS) as scaled,
        shell(scaled.web[0]) as run,
    ):
        scaled.web[0].kill()
        active = scaled.active
        eventually(lambda: run("connect() and services.tag('role', 'shop')") is None)
        eventually(lambda: run("services.vitals().web_processes") == 1)
        active.pause()
        scaled.wait_for_active(active)
        eventually(lambda: run("services.tags(), interface.stale") == [{"role": "shop"}, None])


def test_streams_end_within_seconds_when_the_worker_is_frozen(
    processes: Processes, tmp_path: Path
) -> None:
    port = free_port()
    web = NodeProcess(port, tmp_path / "web", launch=Launch.DAPHNE, settings=processes.settings)
    with web, ExitStack() as held:
        streams = []
        for path in "events", "messages":
            client = held.enter_context(closing(http.client.HTTPConnection("127.0.0.1", port, 15)))
            client.request("GET", f"/gossip/{path}")
            streams.append(client.getresponse())
            assert streams[-1].status == 200
        processes.first.pause()
        began = time.monotonic()
        for stream in streams:
            assert b'"reason":"lost"' in stream.read()
        assert time.monotonic() - began < 10
