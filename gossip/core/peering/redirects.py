"""Remembers redirects that have not led to a connection yet.

A node includes its public URL in its authentication challenge, and we authenticate only on a
connection to that URL. If authentication is required and we reached the node at any other address,
the challenge *redirects* us to that URL. The URL may not work from here, for example because of a
mapped port, or a certificate for another name. The redirect still proves that a node is running,
and that node may have data. So while a redirect is unresolved, `bootstrap` keeps waiting even after
`found_after`, instead of starting a new cluster.
"""

from typing import Final

import msgspec

from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import Context
from gossip.core.peering.dial_failures import REDIRECTED

REMEMBERED_FOR: Final = 30.0
"""How many seconds we remember a redirect after we last received it.

A new node tries each bootstrap URL several times in this period, so a peer that is still running
repeats its redirect in time. A redirect from a node that has vanished expires, and therefore can't
block a new cluster for ever.
"""
_MAX_REDIRECTS: Final = 100


class Redirect(msgspec.Struct, kw_only=True):
    """A node's request that we connect to its public URL instead of the address that we used."""

    source: str
    """The URL at which the node answered."""
    target: str
    """The public URL that the node announced."""
    node_id: str
    expires: float
    """When the redirect expires, in monotonic seconds."""
    cause: str = ""
    """Why the last attempt to connect to `target` failed. It is empty until an attempt fails."""

    @property
    def failure(self) -> str:
        """An error message about the failed redirect, to be shown after the URL that we dialed."""
        return f"{REDIRECTED} {self.target}, which failed: {self.cause}"


class Redirects:
    """The recent redirects, by the URL that they point to."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._by_target = BoundedDict[str, Redirect](_MAX_REDIRECTS)

    def received(self, source: str, target: str, node_id: str) -> None:
        """Record that the node at `source` redirected us to `target`."""
        now = self._context.now.monotonic
        earlier = self._by_target.get(target)
        # Keep the previous connection error while we retry, so that the health check continues to
        # report that error.
        cause = earlier.cause if earlier is not None and now < earlier.expires else ""
        self._by_target[target] = Redirect(
            source=source, target=target, node_id=node_id, expires=now + REMEMBERED_FOR, cause=cause
        )

    def failed(self, url: str, cause: str) -> Redirect | None:
        """Record a failed connection attempt, and return the redirect that led to it, if any."""
        redirect = self._by_target.get(url)
        if redirect is None or not self._is_unresolved(redirect):
            return None
        redirect.cause = cause
        return redirect

    def joined(self, url: str, node_id: str) -> None:
        """Forget the redirect to this URL, if we have now reached the node that redirected us.

        If a different node answered, keep the redirect. We still don't know whether the node that
        redirected us has data.
        """
        if (redirect := self._by_target.get(url)) is not None and redirect.node_id == node_id:
            del self._by_target[url]

    def unresolved(self) -> list[Redirect]:
        """Return the recent redirects from nodes to which we still have no connection."""
        return list(filter(self._is_unresolved, self._by_target.values()))

    def _is_unresolved(self, redirect: Redirect) -> bool:
        is_recent = self._context.now.monotonic < redirect.expires
        return is_recent and not self._context.links.linked(redirect.node_id)
