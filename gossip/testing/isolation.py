"""The in-memory node for tests that have not asked for one. It isolates the writes of each test.

No test runner tells an app that a test begins or ends. So each call looks at the stack for its
*scopes*: the running module, class and test, or pytest's nodes. The first write in a scope saves
the state, and the first call after that scope restores it. A write outside all scopes stays, as
does the work of a data migration in the test database.
"""

import os
import sys
import threading
import traceback
from types import FrameType
from typing import Final, NamedTuple, cast
from unittest import TestCase

from gossip.runtime.ports import NodePort
from gossip.runtime.tasks import running_loop
from gossip.testing.engine import MemoryEngine
from gossip.testing.loop import BackgroundLoop
from gossip.testing.resettable import SavedState


class _Scopes(NamedTuple):
    running: list[object]
    """Outermost first."""
    writing: object
    """The scope whose end undoes a write. It is not always the innermost: a module's fixture is
    set up within a test, but outlasts it."""


class Isolation:
    """One node in memory, which starts at the first write and runs until the process ends."""

    def __init__(self) -> None:
        self._node: tuple[BackgroundLoop, MemoryEngine] | None = None
        self._inherited = SavedState()
        """What the parent had written when it forked this process."""
        self._saved: list[tuple[object, SavedState]] = []
        """The scopes that have written, in that order, each with the state before."""
        self._lock = threading.RLock()

    def reader(self) -> NodePort | None:
        """Return the port of the node; None while nothing was written, which needs no thread."""
        if self._node is None and not self._inherited.entries:
            return None
        return self._enter(writing=False).port

    def writer(self) -> MemoryEngine:
        """Return the node. What changes from now on is undone after the running test."""
        return self._enter(writing=True)

    def state(self) -> SavedState:
        """Return what the running test sees."""
        if self.reader() is None:
            return SavedState()
        background, engine = self._started()
        return background.run(engine.state())

    def _enter(self, *, writing: bool) -> MemoryEngine:
        background, engine = self._started()
        # A call in the node's own thread is part of an outer call, which has handled the scopes.
        if running_loop() is engine.port.loop or (scopes := _scopes()) is None:
            return engine
        with self._lock:
            if any(scope not in scopes.running for scope, _ in self._saved):
                state = self._without_ended(scopes.running, background.run(engine.state()))
                background.run(engine.restore(state))
            if writing and (not self._saved or self._saved[-1][0] != scopes.writing):
                self._saved.append((scopes.writing, background.run(engine.state())))
        return engine

    def _without_ended(self, running: list[object], present: SavedState) -> SavedState:
        """Forget the scopes that have ended, and return the state without their writes.

        A scope that lasts may have written after one that has ended: pytest sets up a fixture of
        the session only when a test first asks for it.
        """
        saved, self._saved = self._saved, []
        afters = [*(before for _, before in saved[1:]), present]
        state = saved[0][1]
        for (scope, before), after in zip(saved, afters, strict=True):
            if scope in running:
                self._saved.append((scope, state))
                written = {
                    key: it for key, it in after.entries.items() if it != before.entries.get(key)
                }
                state = after._replace(entries={**state.entries, **written})
        return state

    def _started(self) -> tuple[BackgroundLoop, MemoryEngine]:
        if self._node is None:
            with self._lock:
                if self._node is None:
                    background = BackgroundLoop().__enter__()
                    self._node = background, background.run(MemoryEngine.having(self._inherited))
        return self._node

    def after_fork(self) -> None:
        """Keep the state for a new node: a forked process lacks the thread of the old one."""
        if self._node is not None:
            self._inherited = self._node[1].node.state
        self._node, self._lock = None, threading.RLock()


ISOLATION: Final = Isolation()
os.register_at_fork(after_in_child=ISOLATION.after_fork)


def _scopes() -> _Scopes | None:
    """Return the scopes of the running test; None between tests."""
    stacks = sys._current_frames()  # noqa: SLF001  (documented)
    # The caller may be a live server, or the event loop of a test, for which the main thread waits.
    for thread in (threading.current_thread(), threading.main_thread()):
        if (innermost := stacks.get(thread.ident or 0)) is not None:
            frames = [frame for frame, _ in traceback.walk_stack(innermost)]
            if scopes := _of_pytest(frames) or _of_unittest(frames):
                return scopes
    return None


def _of_pytest(frames: list[FrameType]) -> _Scopes | None:
    """Find the arguments of two of pytest's hooks."""
    fixture = None
    for frame in frames:
        if frame.f_code.co_name == "pytest_fixture_setup" and fixture is None:
            fixture = getattr(frame.f_locals.get("request"), "node", None)
        elif frame.f_code.co_name == "pytest_runtest_protocol" and "item" in frame.f_locals:
            item = frame.f_locals["item"]
            return _Scopes(item.listchain(), fixture or item)
    return None


def _of_unittest(frames: list[FrameType]) -> _Scopes | None:
    """Find the outermost method of a test or of its class, or the set-up of its module."""
    for frame in reversed(frames):
        code, running = frame.f_code, list[object]()
        if code.co_name in {"setUpModule", "tearDownModule"}:
            running = [frame.f_globals["__name__"]]
        elif code.co_varnames[:1] in {("self",), ("cls",)}:
            owner = frame.f_locals.get(code.co_varnames[0])
            # Not `isinstance`, which would evaluate a lazy object.
            if issubclass(type(owner), TestCase):
                running = [type(owner).__module__, type(owner), owner]
            elif issubclass(type(owner), type) and issubclass(cast("type", owner), TestCase):
                running = [owner.__module__, owner]
        if running:
            return _Scopes(running, running[-1])
    return None
