"""Undoes each test's writes, and provides a node for tests that don't ask for one.

A *scope* is the running test, its class or its module, or the equivalent pytest node. Our pytest
plugin reports the current scopes. Other runners don't tell an app which test is running, so we find
the scopes by inspecting the stack.

The first call to `gossip.services` in a scope saves the state, and the first call after the scope
has ended restores it. A write before the first scope is never undone, just like a data migration's
changes to the test database.
"""

import os
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final, NamedTuple, cast
from unittest import TestCase

from gossip.runtime.interfaces import NodeInterface
from gossip.runtime.tasks import running_loop
from gossip.testing.engine import MemoryEngine
from gossip.testing.loop import BackgroundLoop
from gossip.testing.resettable import SavedState
from gossip.utils.process_detection import suspended_test_frame


class _Scopes(NamedTuple):
    running: list[object]
    """The scopes that are running, outermost first: for example a module, a class and a test."""
    writing: object
    """The test, class or module that owns new writes. They are undone after it ends.

    This isn't always the innermost scope: a module's fixture is set up within a test, but outlasts
    that test.
    """


class ScopedEngine:
    """An in-memory node that undoes the writes of each scope (a test, class or module).

    Implements `NodeHandle`.
    """

    reasons: Final = ()

    def __init__(self, background: BackgroundLoop, state: SavedState) -> None:
        self.background = background
        self.engine = background.run(MemoryEngine.having(state))
        self.hub = self.engine.hub
        self._saved: list[tuple[object, SavedState]] = []
        """The tests, classes and modules that have used the node, in order. Each is paired with the
        node's state from just before that use.
        """
        self._lock = threading.RLock()

    @property
    def interface(self) -> NodeInterface:
        """The interface to the node.

        A test's first access saves the node's state, so that the test's writes can be undone.
        """
        self.enter()
        return self.engine.interface

    def enter(self) -> None:
        """Undo the writes of finished tests, classes and modules.

        If a different test, class or module is now using the node, also save the current state.
        """
        # Do nothing between tests, or in the node's own thread. Code in that thread runs on behalf
        # of a call from another thread, which has already called `enter()`.
        if running_loop() is self.engine.interface.loop or (scopes := _scopes()) is None:
            return
        with self._lock:
            if any(scope not in scopes.running for scope, _ in self._saved):
                state = self._without_ended(scopes.running, self._state())
                self.background.run(self.engine.restore(state))
            if not self._saved or self._saved[-1][0] != scopes.writing:
                self._saved.append((scopes.writing, self._state()))

    def state(self) -> SavedState:
        """Return the entries, members and tags that the running test sees."""
        self.enter()
        return self._state()

    @contextmanager
    def undone(self) -> Iterator[None]:
        """Undo all writes made in the `with` block when it ends, including those of fixtures."""
        state, saved = self.state(), list(self._saved)
        try:
            yield
        finally:
            with self._lock:
                self._saved = saved
                self.background.run(self.engine.restore(state))

    def copy(self, background: BackgroundLoop) -> ScopedEngine:
        """Copy this node for a forked process, including the saved states that undo writes."""
        copied = ScopedEngine(background, self.engine.node.state)
        copied._saved = list(self._saved)
        return copied

    def _state(self) -> SavedState:
        return self.background.run(self.engine.state())

    def _without_ended(self, running: list[object], present: SavedState) -> SavedState:
        """Forget finished tests, classes and modules. Return the state without their key writes.

        Restoring a saved state isn't enough, because a scope that is still running may have written
        after one that has ended. For example, pytest sets up a session fixture only when a test
        first requests it. In that case, members and tags stay as the fixture left them.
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


class Isolation:
    """Owns an in-memory node that starts at the first write and runs until the process ends.

    Any call that needs a running node counts as a write here. Reading keys doesn't.
    """

    def __init__(self) -> None:
        self._node: ScopedEngine | None = None
        self._starting = threading.Lock()
        self._inherited: ScopedEngine | None = None
        """After a fork, the parent's node. Its thread doesn't exist in this process."""

    def reader(self) -> NodeInterface | None:
        """Return the node's interface, or None until the first write has started the node."""
        return self.writer().interface if self._node or self._inherited else None

    def writer(self) -> ScopedEngine:
        """Return the node, and start it if necessary."""
        with self._starting:
            if self._node is None:
                background, parent = BackgroundLoop().__enter__(), self._inherited
                self._node = (
                    parent.copy(background) if parent else ScopedEngine(background, SavedState())
                )
            return self._node

    def state(self) -> SavedState:
        """Return the entries, members and tags that the running test sees."""
        return SavedState() if self.reader() is None else self.writer().state()

    def after_fork(self) -> None:
        """Keep the parent's node after a fork, so that `writer()` can start a copy of it.

        The child can't use the parent's node directly, because threads don't survive a fork.
        """
        self._inherited = self._node or self._inherited
        self._node, self._starting = None, threading.Lock()


ISOLATION: Final = Isolation()
os.register_at_fork(after_in_child=ISOLATION.after_fork)


def _scopes() -> _Scopes | None:
    """Return the running test with its class and module, or None if none of them is running."""
    # We do not import the plugin, because it needs pytest.
    plugin = sys.modules.get("gossip.testing_plugin")
    if plugin and (nodes := list(getattr(plugin, "RUNNING", ()))):
        return _Scopes(list(map(plugin.scope_of, nodes[0].listchain())), plugin.scope_of(nodes[-1]))
    # Look for the test on the main thread's stack before the current thread's. The current thread
    # may run a live server or an async test's event loop, and then its stack doesn't show the
    # enclosing test class or module.
    return (
        _on_stack(suspended_test_frame())
        or _on_stack(_frame_of(threading.main_thread()))
        or _on_stack(_frame_of(threading.current_thread()))
    )


def _frame_of(thread: threading.Thread) -> FrameType | None:
    # Don't store the frames in a local variable. That would create a reference cycle, which would
    # keep the test's objects alive.
    return sys._current_frames().get(thread.ident or 0)  # noqa: SLF001  (documented)


def _on_stack(innermost: FrameType | None) -> _Scopes | None:
    frames = [] if innermost is None else [frame for frame, _ in traceback.walk_stack(innermost)]
    return _of_pytest(frames) or _of_unittest(frames)


def _of_pytest(frames: list[FrameType]) -> _Scopes | None:
    """Find the running test and fixture in pytest's stack frames, for a run without our plugin."""
    fixture = None
    for frame in frames:
        if frame.f_code.co_name == "pytest_fixture_setup" and fixture is None:
            fixture = getattr(frame.f_locals.get("request"), "node", None)
        elif frame.f_code.co_name == "pytest_runtest_protocol" and "item" in frame.f_locals:
            item = frame.f_locals["item"]
            return _Scopes(item.listchain(), fixture or item)
    return None


def _of_unittest(frames: list[FrameType]) -> _Scopes | None:
    """Find the running unittest module, class and test in these stack frames.

    This uses the outermost call of a `TestCase` method, `setUpModule` or `tearDownModule`.
    """
    for frame in reversed(frames):
        code, running = frame.f_code, list[object]()
        if code.co_name in {"setUpModule", "tearDownModule"}:
            running = [frame.f_globals["__name__"]]
        elif code.co_varnames[:1] in {("self",), ("cls",)}:
            owner = frame.f_locals.get(code.co_varnames[0])
            # Avoid `isinstance`, which would force a lazy object such as Django's
            # `SimpleLazyObject` to load.
            if issubclass(type(owner), TestCase):
                running = [type(owner).__module__, type(owner), owner]
            elif issubclass(type(owner), type) and issubclass(cast("type", owner), TestCase):
                running = [owner.__module__, owner]
        if running:
            return _Scopes(running, running[-1])
    return None
