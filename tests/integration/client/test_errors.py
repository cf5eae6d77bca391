"""The exceptions that the clients raise for the responses of a real node."""

import pickle
import traceback

import httpx2
import pytest

from gossip.texts.http_errors import REASONS
from gossipnode.client import (
    ConditionFailed,
    KeyMissing,
    Unavailable,
    Unreachable,
    batches,
    endpoints,
)
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


def test_key_that_contains_phrase_does_not_change_exception(connect, node):
    client, key = connect(url(node)), "it's a write that may still happen"
    with pytest.raises(KeyMissing) as missing:
        client.delete(key)
    with pytest.raises(ConditionFailed) as conflict:
        client.set(key, 1, if_version=5)
    assert (missing.value.reason, conflict.value.effect) == ("missing-key", "none")


def test_hint_of_node_is_in_traceback_and_survives_pickling(connect, node):
    with pytest.raises(Unavailable) as raised:
        connect(url(node)).set("hinted", 1, copies=9)
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.reason, error.effect, error.hint) == ("copies", "none", REASONS["copies"].hint)
    assert traceback.format_exception_only(error)[-1] == f"{REASONS['copies'].hint}\n"


@pytest.mark.slow
def test_delete_prefix_has_unknown_effect_only_after_deleting_some_keys(connect, node):
    client = connect(url(node))
    client.set("partly/a", 1)
    with pytest.raises(Unavailable) as untouched:
        client.delete_prefix("partly/", copies=9)
    deletion = batches.PrefixDeletion("partly/", None)
    deletion.take(endpoints.KeyPage((), None, entries=(endpoints.Entry("partly/a", 1, 1),)))
    deletion.take(batches.Checked([], signatures_required=False))
    deletion.take(1)
    with pytest.raises(Unreachable) as interrupted, deletion.step():
        raise Unreachable("Down")
    assert (untouched.value.effect, interrupted.value.effect) == ("none", "unknown")


def test_https_url_of_plain_node_suggests_http(connect, node):
    with pytest.raises(Unreachable) as raised:
        connect(f"https://127.0.0.1:{node.port}", retries=0).get("k")
    assert "with http://" in raised.value.hint


@pytest.mark.slow
def test_hint_for_invalid_query_does_not_assume_body(node):
    response = httpx2.get(f"{url(node)}/gossip/state?limit=many", trust_env=False)
    assert response.json()["reason"] == "invalid"
    assert "body" not in response.json()["hint"]
