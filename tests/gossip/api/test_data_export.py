"""The export is refused if it could be missing keys, unless the client accepts a partial one."""

import pytest


async def test_export_is_refused_if_data_is_incomplete_without_health_problem(client, fake):
    fake.set_overview(complete=False)
    response = await client.get("/gossip/export")
    assert response.status_code == 503
    assert "export would omit keys" in response.json()["message"]


@pytest.mark.parametrize("state", [{"complete": False}, {"damaged": 1}], ids=["behind", "damaged"])
async def test_partial_export_is_served_although_keys_are_missing(client, fake, state):
    fake.set_overview(**state)
    assert (await client.get("/gossip/export?partial=true")).status_code == 200
