"""Tests for the addresses in a heartbeat."""

import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.wire.decoding import decode
from tests.support.core.frames import heartbeat


@pytest.mark.parametrize("field", ["apiEndpoint", "gossipEndpoint"])
@pytest.mark.parametrize(
    ("url", "bad"),
    [("http://p.example:3001", False), ("ws://p.example:3001/ws", False), ("p.example", True)],
)
def test_heartbeat_address_must_be_http_or_websocket_url(field, url, bad):
    frame = to_json(heartbeat("p", ttl=1, **{field: url}))
    assert decode(frame, Limits()).body.bad_address == bad
