import asyncio

import pytest
from structlog.testing import capture_logs

from gossip.runtime.connections import HARD_BOUND, HIGH_WATER, Outbound
from tests.support.fakes.runtime_fakes import MemoryWire
from tests.support.waiting import DEADLINE, until


def outbound(wire: MemoryWire) -> tuple[Outbound, list[bool]]:
    pressure: list[bool] = []
    return Outbound(wire, pressure.append), pressure


async def test_queued_frames_are_sent_in_order_before_close() -> None:
    wire = MemoryWire()
    queue, _ = outbound(wire)
    for frame in ("a", "b", "c"):
        queue.send(frame)
    queue.close(4409, "duplicate")
    queue.send("too late")
    await asyncio.wait_for(queue.task, DEADLINE)
    assert wire.sent == ["a", "b", "c"]
    assert wire.closed_with == (4409, "duplicate")


async def test_second_close_does_not_change_close_code() -> None:
    wire = MemoryWire()
    queue, _ = outbound(wire)
    queue.close(4400, "faults")
    queue.close(1000, "stopping")
    await asyncio.wait_for(queue.task, DEADLINE)
    assert wire.closed_with == (4400, "faults")


async def test_backpressure_start_and_end_are_each_reported_once() -> None:
    wire = MemoryWire(stuck=True)
    queue, pressure = outbound(wire)
    queue.send("x" * HIGH_WATER)
    assert pressure == []
    queue.send("x")
    queue.send("x")
    assert pressure == [True]
    wire.reads.set()
    await until(lambda: len(wire.sent) == 3)
    assert pressure == [True, False]
    queue.abandon()


@pytest.mark.slow
async def test_send_queue_overflow_closes_connection_as_slow_reader() -> None:
    wire = MemoryWire(stuck=True)
    queue, _ = outbound(wire)
    queue.send("x" * HARD_BOUND)
    closing_at_the_bound = queue.closing
    queue.send("x")
    assert (closing_at_the_bound, queue.closing) == (False, True)
    await until(queue.task.done)
    assert wire.closed_with == (4413, "slow reader")


@pytest.mark.slow
async def test_close_times_out_if_peer_does_not_read() -> None:
    wire = MemoryWire(stuck=True)
    queue, _ = outbound(wire)
    queue.send("never read")
    queue.close(1000, "stopping")
    await until(queue.task.done)
    assert wire.sent == []
    assert wire.closed_with == (1000, "stopping")


async def test_send_exception_is_logged_and_closes_socket() -> None:
    class Broken(MemoryWire):
        async def send(self, frame: str) -> None:
            raise ValueError(frame)

    wire = Broken()
    with capture_logs() as logs:
        queue, _ = outbound(wire)
        queue.send("a")
        await until(queue.task.done)
        await until(lambda: logs)
    assert wire.closed_with is not None
    assert [line["event"] for line in logs] == ["task_failed"]
