"""Unit tests for the components of the fake legacy node. They don't use the network."""

from typing import Any

import pytest

from tests.interop.double.connections import Connections
from tests.interop.double.history import History
from tests.interop.double.javascript import UNDEFINED
from tests.interop.double.peers import Peers
from tests.interop.double.state import State


class Wire:
    """A fake socket that discards everything sent on it."""

    def __init__(self, dialed: str | None = None) -> None:
        self.dialed = dialed

    def send(self, text: str) -> None: ...

    def close(self) -> None: ...


# The history of message IDs


def test_legacy_message_history_removes_old_ids_only_when_over_size_limit() -> None:
    history = History(1_000, max_age=60_000)
    for index in range(1_000):
        history.add(index, 0, now=100_000)
    assert len(history) == 1_000
    history.add("one more", 100_000, now=100_000)
    assert len(history) == 1


def test_legacy_message_history_expires_ids_by_sender_timestamp() -> None:
    history = History(0, max_age=60_000)
    history.add("kept", 40_000, now=100_000)
    history.add("old", 39_999, now=100_000)
    assert "kept" in history
    assert "old" not in history


@pytest.mark.parametrize("timestamp", [10**15, "soon", UNDEFINED, {}])
def test_legacy_message_history_keeps_ids_with_future_or_invalid_timestamp(timestamp: Any) -> None:
    history = History(0, max_age=60_000)
    history.add("id", timestamp, now=10**12)
    assert "id" in history


# The map from endpoints to sockets


def test_outbound_socket_replaces_existing_socket_for_endpoint() -> None:
    connections, old, new = Connections(), Wire(), Wire("ws://a")
    connections.came_in("ws://a", old)
    connections.opened("ws://a", new)
    assert connections.get("ws://a") is new


def test_inbound_socket_does_not_replace_existing_socket_for_endpoint() -> None:
    connections, old, new = Connections(), Wire("ws://a"), Wire()
    connections.opened("ws://a", old)
    connections.came_in("ws://a", new)
    assert connections.get("ws://a") is old


def test_closing_outbound_socket_removes_endpoint_even_if_newer_socket_is_open() -> None:
    connections = Connections()
    first, second = Wire("ws://a"), Wire("ws://a")
    connections.opened("ws://a", first)
    connections.opened("ws://a", second)
    connections.closed(first)
    assert len(connections) == 0


def test_closing_inbound_socket_removes_only_its_own_endpoints() -> None:
    connections, mapped, spare = Connections(), Wire(), Wire()
    connections.came_in("ws://a", mapped)
    connections.came_in("ws://b", mapped)
    connections.came_in("ws://c", spare)
    connections.closed(mapped)
    assert connections.sockets() == [spare]


def test_legacy_socket_list_omits_excluded_socket_even_if_it_serves_several_endpoints() -> None:
    connections, both, other = Connections(), Wire(), Wire()
    connections.came_in("ws://a", both)
    connections.came_in("ws://b", both)
    connections.came_in("ws://c", other)
    assert connections.sockets() == [both, both, other]
    assert connections.sockets(besides=both) == [other]


# The table of known peers


def test_peer_update_keeps_fields_that_it_omits() -> None:
    peers = Peers()
    peers.record("a", {"region": "local", "publicKey": "0x1"}, now=1)
    peers.record("a", {"region": "moon"}, now=2)
    assert [peer.as_mentioned() for peer in peers] == [
        {"id": "a", "publicKey": "0x1", "region": "moon"}
    ]


def test_silent_peer_is_suspected_after_timeout() -> None:
    peers = Peers()
    peer = peers.record("a", {}, now=0)
    peers.suspect(30_000, 30_000)
    assert peers.active() == [peer]
    peers.suspect(30_001, 30_000)
    assert peers.count("suspected") == 1


def test_cleanup_removes_only_non_active_peers_after_timeout() -> None:
    peers = Peers()
    peer = peers.record("a", {}, now=0)
    peers.clean(60_001, 60_000)
    assert list(peers) == [peer]
    peer.status = "suspected"
    peers.clean(60_000, 60_000)
    assert list(peers) == [peer]
    peers.clean(60_001, 60_000)
    assert list(peers) == []


# The replicated data


def merged(state: State, version: Any, value: Any = "new") -> bool:
    entry = {"key": "k", "version": version, "value": value}
    return state.merge({name: v for name, v in entry.items() if v is not UNDEFINED}, 1, 2)


@pytest.mark.parametrize("version", [1, "1", True, 1e300, float("inf"), 0.5, [1]])
def test_legacy_store_accepts_any_version_that_javascript_considers_positive(version: Any) -> None:
    assert merged(State(), version)


@pytest.mark.parametrize("version", [0, -1, "x", None, False, {}, UNDEFINED])
def test_legacy_merge_ignores_entry_whose_version_is_not_positive_number(version: Any) -> None:
    assert not merged(State(), version)


@pytest.mark.parametrize(("stored", "version"), [(5, 5), (5, "5"), ("5", 5), (True, 1), (2, 1)])
def test_state_ignores_equal_and_older_versions(stored: Any, version: Any) -> None:
    state = State()
    assert merged(state, stored, "old")
    assert not merged(state, version)
    assert state.get("k") == "old"


def test_merge_never_replaces_entry_with_infinite_version() -> None:
    state = State()
    assert merged(state, float("inf"), "poison")
    assert not merged(state, 2**53)
    assert not merged(state, float("inf"))


def test_legacy_local_write_wins_even_if_stored_entry_has_greater_version() -> None:
    state = State()
    merged(state, 9_999)
    state.write("k", "mine", now=5)
    assert state.entries["k"].version == 5


def test_state_stores_entry_without_value_as_undefined() -> None:
    state = State()
    assert merged(state, 1, "old")
    assert merged(state, 2, UNDEFINED)
    assert state.get("k") is UNDEFINED
    assert state.entries["k"].as_gossip() == {"key": "k", "version": 2}


def test_fake_legacy_node_ignores_unknown_fields_when_merging_entry() -> None:
    state = State()
    entry = {"key": "k", "value": None, "version": 1, "timestamp": 7}
    assert state.merge(entry | {"deleted": True, "origin": "x"}, 1, 2)
    assert state.entries["k"].as_sync() == entry


@pytest.mark.parametrize("item", [None, 5, [], {}, {"key": 5, "version": 1}])
def test_state_ignores_invalid_entries(item: Any) -> None:
    assert not State().merge(item, 1, 2)


def test_applied_counter_includes_local_and_remote_updates() -> None:
    state = State()
    state.write("k", 1, now=1)
    merged(state, 2)
    merged(state, 2)
    assert (state.applied, state.last_updated) == (2, 2)
