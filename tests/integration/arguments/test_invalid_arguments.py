"""`gossip.services` rejects invalid arguments with a descriptive error, and writes nothing."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from django.template import Context, Template
from django.utils.safestring import SafeString
from structlog.testing import capture_logs

from gossip import services
from gossip.cache import GossipCache
from gossip.core.machine.events import KeyWrite
from gossip.core.machine.message_items import Outgoing
from gossip.logs.logger import ThrottledWarnings
from gossip.services import Absent, All, AtVersion, EntryFault, OneOf, Present, Write, dispatch
from gossip.templatetags import gossip as filters

pytestmark = pytest.mark.quick

ANY: Any = None
CONDITIONS: list[Any] = [
    *(True, False, 3, Absent, (Absent(), AtVersion(3)), [Present()], {"type": "Absent"}),
    *(AtVersion(ANY or "3"), AtVersion(ANY), OneOf(ANY or "1-abc"), All(ANY or Present())),
    *(All((Present(), ANY)), All(ANY or iter([Absent()]))),
]


@pytest.mark.parametrize("only_if", CONDITIONS)
def test_invalid_only_if_argument_raises_entry_fault(node: None, only_if: Any) -> None:
    written = services.set("k", 1)
    with pytest.raises(EntryFault, match="only_if"):
        services.set("k", 2, only_if=only_if)
    with pytest.raises(EntryFault, match="only_if"):
        services.delete("k", only_if=only_if)
    for write in Write("k", 2, only_if=only_if), Write("k", delete=True, only_if=only_if):
        with pytest.raises(EntryFault, match="only_if"):
            services.batch([write])
    assert services.get("k") == written


def test_write_with_combined_conditions_succeeds_only_if_all_are_met(node: None) -> None:
    version = services.set("k", 1).version
    with pytest.raises(services.WriteRefused):
        services.set("k", 2, only_if=All((AtVersion(version), Absent())))
    assert services.set("k", 2, only_if=All((AtVersion(version), Present()))).data == 2


@pytest.mark.parametrize("key", [7, b"7", None])
def test_non_string_key_raises_entry_fault_instead_of_reporting_missing_key(
    node: None, key: Any
) -> None:
    for call in services.get, services.delete, lambda it: services.get_many([it]):
        with pytest.raises(EntryFault, match="`key` must be a string"):
            call(key)


NON_STRINGS = [7, b"7", ["7"]]
SYNC_CALLS: dict[str, Callable[[Any], object]] = {
    "checked_key": services.checked_key,
    "entries-prefix": lambda it: list(services.entries(prefix=it)),
    "entries-after": lambda it: list(services.entries(after=it)),
    "slices-prefix": lambda it: list(services.slices(prefix=it)),
    "delete_prefix": services.delete_prefix,
    "batch": lambda it: services.batch([Write(it, 1)]),
    "send": lambda it: services.send(it, 1),
    "listen": services.listen,
}
ASYNC_CALLS: dict[str, Callable[[Any], Awaitable[object]]] = {
    "aentries-prefix": lambda it: anext(services.aentries(prefix=it)),
    "aslices-after": lambda it: anext(services.aslices(after=it)),
    "adelete_prefix": services.adelete_prefix,
    "abatch": lambda it: services.abatch([Write(it, 1)]),
    "watch-key": lambda it: services.watch(key=it).__aenter__(),
    "watch-prefix": lambda it: services.watch(prefix=it).__aenter__(),
}


@pytest.mark.parametrize("call", SYNC_CALLS)
def test_non_string_key_prefix_or_topic_raises_entry_fault(node: None, call: str) -> None:
    written = services.set("7", 1)
    for given in NON_STRINGS:
        with pytest.raises(EntryFault, match=f"must be a string, not {type(given).__name__}"):
            SYNC_CALLS[call](given)
    assert services.get("7") == written


@pytest.mark.parametrize("call", ASYNC_CALLS)
async def test_non_string_key_or_prefix_raises_entry_fault_in_async_call(
    node: None, call: str
) -> None:
    written = await services.aset("7", 1)
    for given in NON_STRINGS:
        with pytest.raises(EntryFault, match=f"must be a string, not {type(given).__name__}"):
            await ASYNC_CALLS[call](given)
    assert await services.aget("7") == written


def test_get_many_rejects_single_string_argument(node: None) -> None:
    with pytest.raises(EntryFault, match="several keys"):
        services.get_many("flag")


def test_entries_rejects_negative_limit(node: None) -> None:
    with pytest.raises(EntryFault, match="limit"):
        services.entries(limit=-1)


@pytest.mark.parametrize(
    "request_of",
    [
        lambda node, text: node.write(text, b"1"),
        lambda node, text: node.batch([KeyWrite(text, b"1")]),
        lambda node, text: node.tag(text, "value", None),
        lambda node, text: node.send([Outgoing(text, b"1", "", "")]),
    ],
    ids=["write", "batch", "tag", "send"],
)
def test_unencodable_request_is_rejected_before_reaching_driver(node, request_of):
    with pytest.raises(TypeError, match="SafeString"):
        dispatch.wait("", lambda: request_of(dispatch.running_node(), SafeString("a")))
    assert (list(services.entries()), services.tags(), node.sent) == ([], {}, [])
    assert services.set("a", 1).data == 1


@pytest.mark.parametrize("method", ["get_many", "delete_many"])
def test_cache_rejects_string_instead_of_using_its_characters_as_keys(node, method):
    cache = GossipCache("", {})
    cache.set("a", 1)
    with pytest.raises(EntryFault, match="several keys"):
        getattr(cache, method)("abc")
    assert cache.get("a") == 1


async def test_non_boolean_internal_flag_does_not_block_later_subscribers(node):
    async with services.watch(internal=float("nan")), services.alisten(internal=float("nan")):
        pass
    async with services.watch(), services.alisten():
        assert services.watch_counts().watching == services.listener_counts().watching == 1


@pytest.mark.parametrize(
    "given", [{"kinds": "data_set"}, {"kinds": ["data_set", "typo"]}, {"after": 7}], ids=str
)
async def test_watch_rejects_invalid_filter(node, given):
    with pytest.raises(EntryFault, match=next(iter(given))):
        await services.watch(**given).__aenter__()


def test_listen_does_not_treat_zero_as_empty_prefix(node):
    with pytest.raises(EntryFault, match="must be a string"):
        services.listen(0)


@pytest.mark.parametrize(
    "given", [{"node_id": 7}, {"node_id": "a", "tags": {"port": 80}}], ids=["node_id", "tags"]
)
def test_memory_node_rejects_member_with_number_in_place_of_string(node, given):
    with pytest.raises(EntryFault, match="must be a string, not int"):
        node.set_member(**given)
    assert services.members() == []


def test_unquoted_key_in_template_error_and_warning_say_to_add_quotes(
    node: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(filters, "_warnings", ThrottledWarnings())
    template = Template("{% load gossip %}{% if sale|gossip_value %}Sale!{% endif %}")
    with capture_logs() as logged, pytest.raises(EntryFault, match="literal key needs quotes"):
        template.render(Context())
    [warning] = logged
    assert "literal key needs quotes" in warning["detail"]
