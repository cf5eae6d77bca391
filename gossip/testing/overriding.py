"""Sets entries for the duration of a test."""

import functools
import inspect
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from typing import Any, TypeVar, cast
from unittest import TestCase

from gossip import services
from gossip.testing.node import MemoryNode, memory_node

Decorated = TypeVar("Decorated", bound=Callable[..., Any])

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
        with ExitStack() as held:
            node = held.enter_context(memory_node())
            for key, value in self._entries.items():
                services.set(key, value)
            self._entered.append(held.pop_all())
        return node

    def __exit__(self, *_: object) -> None:
        self._entered.pop().close()

    async def __aenter__(self) -> MemoryNode:
        # The node runs in its own thread, so this blocks the event loop only briefly.
        return self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def __call__(self, decorated: Decorated) -> Decorated:
        if isinstance(decorated, type):
            self._decorate_class(decorated)
            return decorated
        return cast("Decorated", self._wrapped(decorated))

    def _wrapped(self, test: Callable[..., Any]) -> Callable[..., Any]:
        # Create a new context manager for each call, because the function may be recursive or run
        # in several threads.
        if inspect.iscoroutinefunction(test):

            @functools.wraps(test)
            async def run_async(*args: Any, **kwargs: Any) -> Any:
                with override_entries(self._entries):
                    return await test(*args, **kwargs)

            return run_async

        @functools.wraps(test)
        def run(*args: Any, **kwargs: Any) -> Any:
            with override_entries(self._entries):
                return test(*args, **kwargs)

        return run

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
