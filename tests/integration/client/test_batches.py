"""Batch writes, exports and merges, and the errors for endpoints that a node doesn't have."""

import json
import random
from http import HTTPStatus

import pytest

from gossipnode.client import (
    BadRequest,
    Client,
    ConditionFailed,
    MemberMissing,
    Message,
    Unavailable,
    UnexpectedAnswer,
    Unsupported,
    Write,
    batches,
    endpoints,
    in_batches,
)
from tests.gossipnode.client.responses import answer, refused
from tests.support.clients.both_clients import Connect
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


@pytest.mark.slow
def test_batch_is_atomic(client: Client) -> None:
    null, short, nothing = client.batch(
        [Write("all/a", None), Write("all/b", 2, ttl=600), Write("all/none", delete=True)]
    )
    assert list(client.entries("all/")) == [null.entry, short.entry]
    assert (nothing.deleted, nothing.version) == (True, 0)
    with pytest.raises(ConditionFailed) as raised:
        client.batch([Write("all/a", delete=True), Write("all/b", 3, if_version=0)])
    assert raised.value.key == "all/b"
    assert list(client.entries("all/")) == [null.entry, short.entry]
    assert client.batch([]) == []


@pytest.mark.slow
def test_delete_prefix_deletes_more_keys_than_fit_in_one_batch(client: Client) -> None:
    client.set("old", "stays")
    for writes in in_batches(Write(f"old/{number}", number) for number in range(1_001)):
        client.batch(writes)
    assert client.delete_prefix("old/", dry_run=True) == 1_001
    assert client.delete_prefix("old/") == 1_001
    assert [entry.key for entry in client.entries("old")] == ["old"]
    with pytest.raises(BadRequest, match="prefix is empty"):
        client.delete_prefix("")


def test_merge_accepts_exported_lines_and_stores_only_newer_versions(client: Client) -> None:
    client.set("saved/a", 1)
    _, line, last = client.export("saved/")
    assert json.loads(last) == {"entries": 1}
    assert client.merge([line]) == 0
    entry = json.loads(line)
    newer = entry | {"version": entry["version"] + 1}
    assert client.merge([json.dumps(newer).encode()]) == 1
    assert [each.version for each in client.entries("saved/")] == [newer["version"]]


def test_oversized_batch_is_rejected_but_chunk_from_splitting_helper_is_accepted(
    node: NodeProcess,
) -> None:
    writes = [Write(f"large/{number}", "ü" * 60_000) for number in range(9)]
    first, second = in_batches(writes)
    assert first + second == writes
    with Client(url(node)) as client:
        assert len(client.batch(first)) == 8
        for too_many in (writes, [Write(str(number), 1) for number in range(1_001)]):
            with pytest.raises(BadRequest, match="in_batches"):
                client.batch(too_many)


def test_batch_error_for_oversized_value_includes_key(client: Client) -> None:
    with pytest.raises(BadRequest) as raised:
        client.batch([Write("small", 1), Write("huge", "x" * 140_000)])
    assert raised.value.key == "huge"


def test_in_batches_splits_at_repeated_key_and_at_1000_items() -> None:
    writes = [Write("a", 1), Write("b", 1), Write("a", 2)]
    assert list(in_batches(writes)) == [writes[:2], writes[2:]]
    assert [len(lines) for lines in in_batches([b"{}\n"] * 1_001)] == [1_000, 1]


@pytest.mark.parametrize("write", [Write("k", object()), Write("k", 1, delete=True)])
def test_error_for_invalid_batch_write_includes_key(write: Write) -> None:
    with pytest.raises(BadRequest, match="'k'"):
        batches.batch([write])


def test_forgetting_unknown_member_raises_member_missing(client: Client) -> None:
    with pytest.raises(MemberMissing):
        client.forget("no/body")


def test_error_for_unsupported_endpoint_says_node_is_too_old() -> None:
    unknown = refused(404, "Cannot POST /gossip/batch", "POST")
    batch = batches.batch([Write("a", 1)])
    for read in (
        batch.parse_response,
        endpoints.forget("a").parse_response,
        batches.Export("").check,
    ):
        with pytest.raises(Unsupported, match="too old"):
            read(unknown)


def test_batch_rejected_as_too_large_blames_proxy_only_if_node_did_not_reject_it():
    batch = batches.batch([Write("a", 1)])
    with pytest.raises(BadRequest, match="Raise the proxy's limit"):
        batch.parse_response(answer(413, b"<html>Too large", "POST"))
    with pytest.raises(BadRequest, match=r"^The value is too large"):
        batch.parse_response(refused(413, "The value is too large", "POST"))


def test_truncated_or_html_export_response_raises() -> None:
    export = batches.Export("")
    export.lines(b'{"format":"gossipnode-state","release":1}\n')
    with pytest.raises(Unavailable, match="ended early"):
        export.finish()
    with pytest.raises(UnexpectedAnswer):
        batches.Export("").lines(b"<html>\n")


def test_write_requires_value_but_accepts_none() -> None:
    with pytest.raises(BadRequest, match="The Write for 'k' has no value"):
        Write("k", ttl=5)
    assert Write("k", None).value is Write("k", delete=True).value is None


def test_set_rejects_if_absent_combined_with_if_version(
    connect: Connect, node: NodeProcess
) -> None:
    client = connect(url(node))
    with pytest.raises(BadRequest, match="can't be combined with if_version"):
        client.set("two/conditions", 1, if_absent=True, if_version=3)
    assert client.get("two/conditions") is None


def test_non_string_dictionary_key_is_refused_in_writes_and_messages(connect, node):
    client = connect(url(node))
    query = Message(sender=node.client.node_id(), topic="t", value=None, reply="answers")
    for call in (
        lambda: client.set("tiers/set", {42: "gold"}),
        lambda: client.batch([Write("tiers/fine", 1), Write("tiers/batch", {"a": [({None: 1},)]})]),
        lambda: client.send("t", {1.5: 1}),
        lambda: client.send_many([("t", 1), ("t", {True: 1})]),
        lambda: list(client.ask("t", {1: 1}, wait=0.1)),
        lambda: client.reply(query, {1: 1}),
    ):
        with pytest.raises(BadRequest, match="keys in JSON must be strings"):
            call()
    assert list(client.entries("tiers/")) == []


def test_set_and_batch_return_value_that_get_returns(connect, node):
    client = connect(url(node))
    rng = random.Random(0)
    floats = [rng.uniform(-1, 1) * 10 ** rng.randint(-30, 30) for _ in range(500)]
    value = {"a": (1, HTTPStatus.OK), "b": [2.0, -0.0, 2.0**60, 10**18, 1e20, 1e21, *floats]}
    entry = client.set("returned/set", value)
    change, deletion = client.batch([Write("returned/batch", value), Write(entry.key, delete=True)])
    value.clear()
    assert repr(entry.value) == repr(change.value) == repr(client.get("returned/batch").value)
    assert deletion.value is None


def test_number_that_would_be_rounded_raises_bad_request(connect, node):
    client, large = connect(url(node)), 2**60 + 1
    for call in (
        lambda: client.set("rounded/set", large),
        lambda: client.batch([Write("rounded/fine", 1), Write("rounded/batch", [large])]),
        lambda: client.merge([b'{"key":"rounded/merge","value":%d,"version":1}' % large]),
        lambda: client.send("t", large),
        lambda: list(client.ask("t", large, wait=0.1)),
    ):
        with pytest.raises(BadRequest, match=f"{large}.*string") as raised:
            call()
        assert (raised.value.reason, raised.value.effect) == ("invalid", "none")
    assert list(client.entries("rounded/")) == []
