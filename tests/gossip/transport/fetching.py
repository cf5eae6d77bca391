"""A response body, a size limit and a fake resolver for the tests of the fetcher."""

import ipaddress

from gossip.transport.resolver import Candidates, Resolver

BODY = b'{"data":{}}'
MOST = 1_000


class Pinned(Resolver):
    """Resolves every name to the same addresses."""

    def __init__(self, *addresses: str) -> None:
        super().__init__()
        self._addresses = [ipaddress.ip_address(address) for address in addresses]

    async def __call__(self, host: str, *, loopback_allowed: bool) -> Candidates:
        return Candidates(list(self._addresses), [])
