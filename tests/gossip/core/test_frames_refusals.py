"""Tests of the log messages about rejected frames and entries."""

import json
from typing import Any

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, Notice
from gossip.core.machine.events import Fetched
from tests.support.core.core_harness import BOOTSTRAP, Subject, bootstrapped, mesh
from tests.support.core.frames import Frame, exchange, heartbeat, legacy_join, message

DEEP = json.loads("[" * 40 + "]" * 40)


def logged(effects: list[Effect], kind: str = "input_refused") -> list[tuple[str, str]]:
    notices = (effect for effect in effects if isinstance(effect, Notice))
    return [(notice.subject, notice.detail) for notice in notices if notice.kind == kind]


def without(frame: Frame, field: str) -> Frame:
    return {name: value for name, value in frame.items() if name != field}


def pushing(sender: str, **fields: Any) -> str:
    entry = {"key": "the-key", "version": 1, "value": 1} | fields
    return json.dumps(message("sync", sender, [entry]), separators=(",", ":"))


@pytest.mark.parametrize(
    ("frame", "named"),
    [
        ("{", "JSON"),
        (without(legacy_join("p"), "messageId"), "`messageId` must be a text of 1 to 256 bytes"),
        (without(legacy_join("p"), "from"), "`from` must be"),
        (without(legacy_join("p"), "type"), "`type`"),
        (without(legacy_join("p"), "data"), "`data`"),
        (without(legacy_join("p"), "ttl"), "`ttl`"),
        (legacy_join("p") | {"type": "hello"}, "'hello'"),
        (legacy_join("p") | {"from": "q"}, "`nodeId`"),
        (legacy_join("p", nodeId=None), "`nodeId` must be"),
        (legacy_join("p", gossipEndpoint="ws://p.example"), "`gossipEndpoint`"),
        (legacy_join("p", capabilities=["c"] * 33), "32 `capabilities`"),
        (heartbeat("p") | {"data": 5}, "`data`"),
        (exchange("p", "ping"), "`join`"),
        ("x" * 1_048_577, "1,048,576"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_rejected_frame_log_includes_invalid_field(frame: Frame | str, named: str) -> None:
    subject = Subject()
    subject.accept(1)
    [(peer, why)] = logged(subject.receive(1, frame))
    assert peer == "not joined", why
    assert named in why, why
    assert subject.statuses() == {}


def test_log_identifies_outgoing_connection_by_url_until_peer_joins() -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    assert [peer for peer, _ in logged(subject.receive(1, "{"))] == [BOOTSTRAP]


def test_log_line_is_truncated_for_key_with_many_escapes() -> None:
    subject = Subject()
    subject.joined(1, "p")
    [(_, why)] = logged(subject.receive(1, pushing("p", key="\x01" * 600)))
    assert len(why) == 300


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"value": DEEP}, "deeper than 32"),
        ({"value": "x" * 140_000}, "131072 bytes"),
        ({"value": "\ud83d"}, "Unicode"),
        ({"key": "the-key" * 100}, "512 bytes"),
        ({"version": "1"}, "`version`"),
        ({"version": 2**53 - 1}, "365,000 days"),
        ({"expiresAt": "soon"}, "`expiresAt`"),
        ({"deleted": True}, "`deleted`"),
    ],
    ids=lambda value: str(value)[:20],
)
@pytest.mark.parametrize("way", ["native", "legacy", "fetched"])
def test_rejected_entry_log_includes_peer_key_and_limit(
    way: str, fields: dict[str, Any], named: str
) -> None:
    subject = Subject()
    (subject.joined if way == "native" else subject.legacy)(1, "p")
    if way == "fetched":
        subject.hear(15, p=1)
        entry = {"version": 1, "value": 1} | fields
        state = {"state": {"nodeId": "p", "data": {entry.pop("key", "the-key"): entry}}}
        body = json.dumps(state, separators=(",", ":")).encode()
        effects = subject.handle(Fetched("http://p.example:3001/gossip/state", body))
    else:
        effects = subject.receive(1, pushing("p", **fields))
    [(peer, why)] = logged(effects)
    assert peer == "p", why
    assert "the-key" in why, why
    assert named in why, why


def test_log_about_entry_without_key_does_not_leak_contents_of_its_value() -> None:
    frame = message("gossip", "a", {"version": 1, "value": {"of": "shop", "key": "secret"}})
    [(_, why)] = logged(mesh().receive(1, frame))
    assert "`key`" in why
    assert "secret" not in why


def test_entry_exceeding_quota_is_logged() -> None:
    subject = mesh(max_state_bytes=10_000)
    [(_, why)] = logged(subject.receive(1, pushing("a", value="x" * 100_000)))
    assert "the-key" in why
    assert "GOSSIP_MAX_STATE_BYTES" in why


def test_repeated_rejection_is_logged_once_per_minute() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    effects: list[Effect] = []
    for _ in range(14):
        effects += subject.receive(1, pushing("p", value=DEEP)) + subject.hear(5, p=1)
    assert (len(logged(effects)), subject.refused["depth"]) == (2, 14)


def test_rejection_log_is_rate_limited_per_reason_and_truncated() -> None:
    subject = mesh(limits=Limits(faults=1))
    effects: list[Effect] = []
    for link in range(10, 110):
        subject.legacy(link, f"stranger-{link}")
        effects += subject.receive(link, message(f"{link}\n" * 2_000, "x", {}))
        effects += subject.receive(link, pushing("x", key=f"{link}\n" * 2_000))
        effects += subject.receive(link, "{")
    lines = logged(effects) + logged(effects, "link_faulted")
    assert len(lines) == 4 * 5
    assert all(len(why) <= 300 and why.isprintable() for _, why in lines)
    assert logged(subject.receive(1, pushing("a", value=DEEP)))
