"""Every log event has a description for the terminal."""

import ast
from collections import defaultdict

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.runtime.streams.listeners import LISTENERS
from gossip.runtime.streams.watchers import OF_CHANGES
from gossip.texts.console_messages import SENTENCES, describe, placeholders
from tests.support.child_process import ROOT

LOGGERS = {"log", "_log", "_warnings", "self._warnings", "self.sockets", "self"}
METHODS = {"debug", "info", "warning", "error", "exception", "warn"}
NOTICE_FIELDS = {"subject", "peer", "detail"}
COMPUTED = {
    "log_lines_dropped": {"count"},
    "standing_by": {"data_dir", "detail"},
    "forwarding": {"data_dir", "detail"},
    **{f"{kind.name}_dropped": {"reason"} for kind in (LISTENERS, OF_CHANGES)},
    **{kind.value: NOTICE_FIELDS for kind in NoticeKind},
}
"""The events whose names or fields aren't literals at the call site, with their fields."""


def outage(name):
    return [(f"{name}_failing", {"detail"}), (f"{name}_recovered", set())]


def logged_in(tree):
    """Yield the name and the fields of each event that this module logs."""
    for call in ast.walk(tree):
        match call:
            case ast.Call(ast.Attribute(logger, method), [ast.Constant(str(event))], keywords):
                if ast.unparse(logger) in LOGGERS and method in METHODS:
                    yield event, {each.arg for each in keywords}
            case ast.Call(ast.Name("Outage" | "RedisOutage"), [ast.Constant(str(name)), *_]):
                yield from outage(name)


@pytest.fixture(scope="module")
def events():
    """Maps each event to the fields that it has at every call site."""
    calls = defaultdict(list)
    for path in (ROOT / "gossip").rglob("*.py"):
        for event, fields in logged_in(ast.parse(path.read_text())):
            calls[event].append(fields)
    found = {event: set.intersection(*fields) for event, fields in calls.items()}
    return found | COMPUTED | dict(outage("worker") + outage("node_connection"))


def test_every_event_has_sentence_or_detail(events):
    assert len(events) > 100
    undescribed = {event for event, fields in events.items() if "detail" not in fields}
    # `RedisOutage` passes a detail with these events.
    assert undescribed - SENTENCES.keys() == {"layer_recovered", "lease_recovered"}


def test_every_member_event_has_sentence():
    """The `detail` of these events doesn't name the member."""
    members = {kind.value for kind in NoticeKind if kind.startswith("peer_")}
    assert members - SENTENCES.keys() == set()


def test_sentences_use_only_existing_events_and_fields(events):
    assert SENTENCES.keys() - events.keys() == set()
    missing = {
        event: placeholders(text) - events[event] - {"detail"} for event, text in SENTENCES.items()
    }
    assert {event: fields for event, fields in missing.items() if fields} == {}


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"event": "cache_warmed"}, "Cache warmed."),
        ({"event": "cache_warmed", "keys": 3}, "Cache warmed. (keys=3)"),
        ({"event": "new", "detail": "Can't read /a.", "path": "/a"}, "Can't read /a."),
        ({"event": "new", "detail": "it broke", "remedy": "Fix it."}, "It broke. Fix it."),
        ({"event": "new", "detail": "db.example is down"}, "db.example is down."),
        ({"event": "new", "detail": " ", "count": 1}, "New."),
        ({"event": "new", "detail": "It broke.", "count": 7}, "It broke. (count=7)"),
        ({"event": "redis_started", "pid": 5}, "Redis started. (pid=5)"),
    ],
)
def test_event_without_usable_sentence_is_described_by_its_fields(fields, text):
    assert describe(fields) == text


@pytest.mark.parametrize(
    ("fields", "text"), [({}, "The node failed."), ({"detail": "why"}, "The node failed. Why.")]
)
def test_sentence_includes_detail_if_event_has_one(fields, text):
    assert describe({"event": "node_failed", **fields}) == text


def test_braces_in_field_values_are_not_expanded():
    fields = {"event": "peer_updated", "peer": "{detail}", "detail": "a={peer.__class__}"}
    assert describe(fields) == "{detail} changed its tags: a={peer.__class__}"
