"""Sets entries for the duration of a test."""

import inspect
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import Any
from unittest import TestCase

from gossip import services
from gossip.testing.node import MemoryNode, memory_node

_ENTRIES = "_gossip_entries"


class override_entries:  # noqa: N801  (named as those of Django and its packages)
    """Set keys for the duration of a test, as Django's `override_settings` does for settings.

    You can decorate a function, a coroutine function or a `TestCase` class. You can also use it in
    a `with` or `async with` statement, which provides the `MemoryNode`. The in-memory node is
    started if it isn't running yet.

    Other keys keep their values. At the end, all writes are undone, including those that the test
    made itself. On a class, the keys are set before `setUpClass` runs, and each test starts with
    the data as `setUpClass` left it.

    Args:
        entries: A dictionary that maps keys to their values. The values must be serializable as
            JSON.

    Raises:
        EntryFault: If a key or value is invalid.
        WriteRefused: If the node rejects one of the writes.
        TypeError: If you decorate a class that isn't a `TestCase`.
        RuntimeError: If this process runs a real node.

    Examples:
        >>> with override_entries({"flags/dark": True}):
        ...     print(services.get_value("flags/dark"))
        True
        >>> print(services.get_value("flags/dark"))
        None

        As a decorator:

        >>> @override_entries({"flags/dark": True})
        ... def test_dark_theme(client):
        ...     assert b"dark" in client.get("/").content
    """

    def __init__(self, entries: Mapping[str, object]) -> None:
        self._entries = dict(entries)
        self._entered: list[ExitStack] = []

    def __enter__(self) -> MemoryNode:
        held = ExitStack()
        node = held.enter_context(_overridden(self._entries))
        self._entered.append(held)
        return node

    def __exit__(self, *_: object) -> None:
        self._entered.pop().close()

    async def __aenter__(self) -> MemoryNode:
        # The node runs in its own thread, so this blocks the event loop only briefly.
        return self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def __call__[Decorated: Callable[..., Any]](self, decorated: Decorated) -> Decorated:
        if isinstance(decorated, type):
            self._decorate_class(decorated)
            return decorated
        # As decorators, both create a new context manager for each call of the function.
        wrap = _aoverridden if inspect.iscoroutinefunction(decorated) else _overridden
        return wrap(self._entries)(decorated)

    def _decorate_class(self, case: type) -> None:
        if not issubclass(case, TestCase):
            raise TypeError(
                f"override_entries() can't decorate the class {case.__name__}, because it isn't a"
                " subclass of unittest.TestCase. Decorate its methods instead."
            )
        inherited = getattr(case, _ENTRIES, None)
        # Merge the entries with those of a decorated parent class. For a key that both set, the
        # subclass's value wins, even if its `setUpClass` calls the parent's.
        setattr(case, _ENTRIES, {**(inherited or {}), **self._entries})
        if inherited is None:
            _set_up_with_entries(case)


@contextmanager
def _overridden(entries: Mapping[str, object]) -> Iterator[MemoryNode]:
    with memory_node() as node:
        for key, value in entries.items():
            services.set(key, value)
        yield node


@asynccontextmanager
async def _aoverridden(entries: Mapping[str, object]) -> AsyncIterator[None]:
    with _overridden(entries):
        yield


def _set_up_with_entries(case: type[TestCase]) -> None:
    set_up_class, set_up = case.setUpClass.__func__, case.setUp  # type: ignore[attr-defined]

    def begin_class(cls: type[TestCase]) -> None:
        cls.enterClassContext(override_entries(getattr(cls, _ENTRIES)))
        set_up_class(cls)

    def begin_test(self: TestCase) -> None:
        # Undoes what the test writes.
        self.enterContext(memory_node())
        set_up(self)

    case.setUpClass = classmethod(begin_class)  # type: ignore[assignment, method-assign]
    case.setUp = begin_test  # type: ignore[method-assign]
