"""How the client reads the response of each endpoint."""

from gossipnode.client.endpoints import page
from tests.gossipnode.client.responses import state


def test_listing_skips_key_that_expires_while_node_responds() -> None:
    found = page("", "", 2).read(state("", alive=1, expired=None))
    assert [entry.key for entry in found.entries] == ["alive"]
