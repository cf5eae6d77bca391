"""The `Last-Event-ID` header of a request for `/gossip/events`."""

import pytest

from tests.gossip.api.event_clients import browsing


@pytest.mark.parametrize(("last_id", "kinds"), [("", ["hello"]), ("unknown", ["hello", "gap"])])
async def test_gap_is_reported_only_if_last_event_id_is_not_empty(fake, last_id, kinds):
    async with browsing(last_id=last_id) as browser:
        assert [event.kind for event in browser.events] == kinds
