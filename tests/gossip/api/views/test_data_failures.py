"""Responses of the HTTP API to a malformed batch, and to a node that can't answer in full."""

import pytest

from gossip.core.errors import Unavailable, WriteRefused
from tests.gossip.api.event_clients import following


async def test_batch_with_write_that_is_not_object_is_refused(client):
    response = await client.post("/gossip/batch", json={"writes": [7]})
    assert response.status_code == 400
    assert "writes[0]" in response.text


async def test_merged_entry_from_far_future_is_refused_as_invalid_version(client, fake):
    fake.refusal = WriteRefused("clock", "the version is too far ahead", "k")
    entries = [{"key": "k", "version": 1, "value": 1}]
    response = await client.post("/gossip/batch", json={"entries": entries})
    assert "a version is a time in milliseconds since 1970" in response.text


async def test_metrics_are_served_while_history_is_unavailable(client, fake, monkeypatch):
    async def history(*_):
        raise Unavailable("there is no worker")

    monkeypatch.setattr(fake, "history", history)
    assert (await client.get("/metrics")).status_code == 200


async def test_event_stream_ends_with_reason_if_node_fails_before_listing(fake):
    follower = following()
    await follower.step()
    fake.unavailable = Unavailable("there is no worker")
    ended = await follower.finish()
    assert ended.kind == "end"
    assert ended.data["reason"] == "refused"


async def test_export_is_refused_if_data_is_incomplete_without_health_problem(client, fake):
    fake.set_overview(complete=False)
    response = await client.get("/gossip/export")
    assert response.status_code == 503
    assert "export would omit keys" in response.json()["message"]


@pytest.mark.parametrize("state", [{"complete": False}, {"damaged": 1}], ids=["behind", "damaged"])
async def test_partial_export_is_served_although_keys_are_missing(client, fake, state):
    fake.set_overview(**state)
    assert (await client.get("/gossip/export?partial=true")).status_code == 200
