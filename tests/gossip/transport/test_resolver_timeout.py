"""The reason that the resolver reports when a lookup times out."""

from gossip.transport.resolver import Candidates, Resolver


async def test_lookup_timeout_is_reported_as_unresponsive_name_server():
    async def look_up(_host):
        raise TimeoutError

    found = await Resolver(look_up=look_up)("node.example", loopback_allowed=False)
    assert found == Candidates([], ["no name server answers"])
