"""`override_entries` sets entries for the duration of a test, in every kind of test."""

import asyncio
import unittest

import pytest
from django.test import SimpleTestCase, TestCase

from gossip import services
from gossip.core.errors import EntryFault
from gossip.testing import MemoryNode, override_entries


def held() -> dict[str, bytes | None]:
    return {entry.key: entry.raw for entry in services.entries()}


@override_entries({"flags/dark": True, "limits": {"most": [1, 2.5, None]}})
def test_function_decorator_stores_python_values_as_json_entries() -> None:
    assert held() == {"flags/dark": b"true", "limits": b'{"most":[1,2.5,null]}'}


@override_entries({"a": 1})
@pytest.mark.parametrize("number", [1, 2])
async def test_decorator_works_on_async_function(number: int) -> None:
    entry = await services.aget("a")
    assert entry is not None
    assert entry.raw == b"1"
    await services.aset("b", number)


def test_all_entries_are_restored_when_context_exits() -> None:
    with override_entries({"a": 1, "b": 1}):
        before = services.get("a")
        with override_entries({"a": 2, "c": 2}):
            services.delete("b")
            services.set("d", 3)
            assert held() == {"a": b"2", "c": b"2", "d": b"3"}
        assert held() == {"a": b"1", "b": b"1"}
        assert services.get("a") == before
    with pytest.raises(services.NoEngine):
        held()


async def test_override_entries_works_as_async_context_manager() -> None:
    async with override_entries({"a": 1}) as node:
        node.set_member("b")
        assert len(await services.amembers()) == 1
        assert await services.aget("a") is not None


def test_same_override_instance_is_reentrant(gossip: MemoryNode) -> None:
    override = override_entries({"a": 1})
    with override:
        services.set("a", 2)
        with override:
            assert held() == {"a": b"1"}
        assert held() == {"a": b"2"}
    assert held() == {}


@pytest.mark.parametrize("entries", [{"a": 1, "b": object()}, {"a": 1, "": 1}])
def test_override_with_invalid_entry_raises_and_changes_nothing(
    gossip: MemoryNode, entries: dict[str, object]
) -> None:
    with pytest.raises(EntryFault), override_entries(entries):
        pytest.fail("unreachable")
    assert held() == {}


def test_decorating_non_test_case_class_raises_type_error() -> None:
    with pytest.raises(TypeError, match="class Plain, because it isn't a subclass"):

        @override_entries({"a": 1})
        class Plain:
            pass


@override_entries({"a": 1})
class WithADatabase(TestCase):
    """A Django `TestCase` that also writes an entry in `setUpTestData()`."""

    @classmethod
    def setUpTestData(cls) -> None:
        services.set("b", held()["a"] == b"1")

    def setUp(self) -> None:
        self.found = held()
        services.set("from set-up", 1)

    def test_sync_method_starts_with_class_level_entries(self) -> None:
        assert self.found == {"a": b"1", "b": b"true"}

    async def test_async_method_starts_with_class_level_entries(self) -> None:
        """This test must not see the changes that the other tests in this class make."""
        assert self.found == {"a": b"1", "b": b"true"}
        await services.aset("a", 2)

    @override_entries({"a": 3})
    def test_method_decorator_overrides_class_decorator_entries(self) -> None:
        assert held()["a"] == b"3"
        assert "from set-up" in held()


@override_entries({"a": 2, "c": 2})
class OfASubclass(WithADatabase):
    """The entries of a subclass take precedence over those of its base class."""

    @classmethod
    def setUpTestData(cls) -> None:
        services.set("b", held() == {"a": b"2", "c": b"2"})

    def test_sync_method_starts_with_class_level_entries(self) -> None:
        assert self.found == {"a": b"2", "b": b"true", "c": b"2"}

    test_async_method_starts_with_class_level_entries = (
        test_sync_method_starts_with_class_level_entries
    )


@override_entries({"a": 1})
class WithoutADatabase(SimpleTestCase):
    async def test_overridden_entries_are_visible_in_other_thread(self) -> None:
        assert await asyncio.to_thread(held) == {"a": b"1"}


@override_entries({"a": 1})
class OfTheStandardLibrary(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        await services.aset("b", 1)

    async def test_overridden_entries_and_entries_written_in_async_setup_are_both_visible(
        self,
    ) -> None:
        assert held() == {"a": b"1", "b": b"1"}
