"""Tests takeovers when the worker is killed or paused in the middle of a write."""

import signal
import sys
from itertools import count

import pytest

from tests.support.clients.writes_during_faults import audited, standing_by, written_to
from tests.support.nodes.multi_process_node import Mixed, Worker
from tests.support.nodes.worker_crash_points import COMMITTED, WRITING
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

_numbers = count(1)


class HaltingWorker(Worker):
    """A worker that kills or pauses itself at a step of a write."""

    def __init__(self, like: Worker, step: str, number: signal.Signals) -> None:
        name = f"halting-{next(_numbers)}"
        super().__init__(like.port, like.data_dir.with_name(name), settings=like.settings)
        self.step = step
        self.number = number

    def command(self) -> list[str]:
        return [
            sys.executable,
            "-m",
            "tests.support.nodes.worker_crash_points",
            self.step,
            self.number.name,
            "20",
        ]


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=lambda it: it.name)
def test_write_is_applied_once_if_worker_halts_between_commit_and_response(
    mixed: Mixed, number: signal.Signals
) -> None:
    other = mixed.scaled.active
    halting = HaltingWorker(other, COMMITTED, number)
    with audited(mixed), written_to(mixed) as load, standing_by(mixed, halting):
        assert other.stop() == 0
        mixed.scaled.wait_for_active(other)
        other.start()
        mixed.scaled.wait_for_active(halting)
        load.wait_for_more()
        if number is signal.SIGSTOP:
            # The paused worker's lease has expired, so the worker must exit when it resumes.
            halting.resume()
            assert halting.wait_ended() == 1
            load.wait_for_more()
            log = halting.output.read_text()
            assert "another" in log.rpartition("gossipnode: ")[2]
            assert "Traceback" not in log


def test_takeover_waits_for_worker_paused_inside_transaction(mixed: Mixed) -> None:
    other = mixed.scaled.active
    halting = HaltingWorker(other, WRITING, signal.SIGSTOP)
    with audited(mixed), written_to(mixed) as load, standing_by(mixed, halting):
        assert other.stop() == 0
        mixed.scaled.wait_for_active(other)
        other.start()
        eventually(lambda: "take_over_waits" in other.tail())
        halting.resume()
        assert halting.wait_ended() == 1
        mixed.scaled.wait_for_active(halting)
        load.wait_for_more()
