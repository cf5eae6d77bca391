"""Tests for how `watch --debounce` groups changes."""

import itertools
import queue
import signal
import sys
import threading
from collections.abc import Iterator
from operator import itemgetter

import pytest

from gossipnode.cli import watch
from gossipnode.cli.watch import Debouncer
from gossipnode.client import Refused
from tests.support.waiting import DEADLINE, eventually


def test_debouncer_yields_last_change_per_key_before_raising_error() -> None:
    def changes() -> Iterator[str]:
        yield from ("a1", "b1", "a2")
        raise Refused("no more")

    found = Debouncer(itemgetter(0), 60).of(changes())
    assert next(found) == ["b1", "a2"]
    with pytest.raises(Refused):
        next(found)


def test_debouncer_discards_incomplete_initial_values_on_error() -> None:
    def changes() -> Iterator[str]:
        yield "a"
        raise Refused("no more")

    with pytest.raises(Refused):
        next(Debouncer(str, 60, held=True).of(changes()))


@pytest.mark.slow
def test_debouncer_flushes_during_continuous_changes() -> None:
    seen: list[list[str]] = []
    changes = itertools.takewhile(lambda _: not seen, itertools.repeat("a"))
    seen.append(next(Debouncer(str, 0.05).of(changes)))
    assert seen == [["a"]]


@pytest.mark.slow
def test_idle_debouncer_runs_handler_of_signal_that_did_not_interrupt_wait() -> None:
    handled, caller = threading.Event(), threading.get_ident()

    def changes() -> Iterator[str]:
        eventually(lambda: sys._current_frames()[caller].f_back.f_code.co_name == "_next")
        # A signal for this thread doesn't wake the caller, like one that came just before its wait.
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        yield "handled" if handled.wait(DEADLINE) else "missed"

    previous = signal.signal(signal.SIGUSR1, lambda *_: handled.set())
    try:
        assert next(Debouncer(str, 0.01).of(changes())) == ["handled"]
    finally:
        signal.signal(signal.SIGUSR1, previous)


def test_debouncer_flushes_at_item_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "MAX_BURST_ITEMS", 2)
    assert list(Debouncer(str, 60).of("abc")) == [["a", "b"], ["c"]]


def test_debouncer_retries_failed_items_unless_replaced_by_newer_ones() -> None:
    items: queue.Queue[str] = queue.Queue()
    gathering = Debouncer(itemgetter(0), 0.01, held=True)
    found = gathering.of(iter(items.get, "end"))
    gathering.release(even_empty=True)
    assert next(found) == []
    gathering.repeat(["a1", "b1"], 0.01)
    assert next(found) == ["a1", "b1"]
    # A new item triggers the retry early, without waiting for the 3600-second delay.
    gathering.repeat(["a1", "b1"], 3600)
    items.put("a2")
    assert next(found) == ["b1", "a2"]
    items.put("end")
    assert list(found) == []
