"""The message of `NoEngine`, and the advice that a traceback shows below it."""

import pytest

from gossip.runtime import registry
from gossip.services import NoEngine


@pytest.fixture(autouse=True)
def fallback(monkeypatch):
    fallback = registry.fallback()
    monkeypatch.setattr(registry, "why_given_up", lambda: "")
    monkeypatch.setattr(type(fallback), "why_refused", lambda _: "")
    monkeypatch.setattr(type(fallback), "why_no_node", lambda _: "no node runs")
    monkeypatch.setattr(type(fallback), "no_node_advice", lambda _: "Start a node.")
    return fallback


def test_missing_node_error_advises_starting_node():
    error = NoEngine()
    assert str(error) == "no node runs"
    assert error.__notes__ == ["Start a node."]


def test_error_has_no_advice_if_this_process_runs_node():
    error = NoEngine(ours=True)
    assert "the node of this process is starting or stopping" in str(error)
    assert not hasattr(error, "__notes__")


def test_error_has_reason_and_no_advice_if_node_has_given_up(monkeypatch):
    monkeypatch.setattr(registry, "why_given_up", lambda: "the port is in use")
    error = NoEngine()
    assert str(error) == "the port is in use"
    assert not hasattr(error, "__notes__")


def test_error_has_reason_and_no_advice_if_database_is_refused(fallback, monkeypatch):
    monkeypatch.setattr(type(fallback), "why_refused", lambda _: "it is a development database")
    error = NoEngine()
    assert str(error) == "it is a development database"
    assert not hasattr(error, "__notes__")
