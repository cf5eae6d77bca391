"""The message of `NoEngine`."""

import pytest

from gossip.runtime import registry
from gossip.services import NoEngine


@pytest.fixture(autouse=True)
def fallback(monkeypatch):
    fallback = registry.fallback()
    monkeypatch.setattr(registry, "why_given_up", lambda: "")
    monkeypatch.setattr(type(fallback), "why_refused", lambda _: "")
    monkeypatch.setattr(type(fallback), "why_no_node", lambda _: "no node runs")
    return fallback


def test_error_says_why_no_node_was_found():
    error = NoEngine()
    assert str(error) == "no node runs"


def test_error_says_that_own_node_is_down():
    error = NoEngine(ours=True)
    assert "the node of this process is starting or stopping" in str(error)


def test_error_has_reason_if_node_has_given_up(monkeypatch):
    monkeypatch.setattr(registry, "why_given_up", lambda: "the port is in use")
    error = NoEngine()
    assert str(error) == "the port is in use"


def test_error_has_reason_if_database_is_refused(fallback, monkeypatch):
    monkeypatch.setattr(type(fallback), "why_refused", lambda _: "it is a development database")
    error = NoEngine()
    assert str(error) == "it is a development database"
