"""WebSocket limits and time-outs for both ends of a link, and the read budget.

In each iteration the event loop reads once from every socket that has data, and parses all of it. A
request needs several iterations. So the links that have more to read share one budget: many
flooding links then delay others no more than one does.
"""

import asyncio
from typing import Final
from weakref import WeakSet

from gossip.core.limits import Limits
from gossip.core.members.admission_rules import Admission

PATH: Final = "/ws"
"""The path at which a node accepts links."""
MESSAGE_LIMIT: Final = Limits().frame_accepted_plain
"""Bytes of an incoming message: a legacy node sends its whole state in one. The core has lower
limits for other peers."""
PING_INTERVAL: Final = 20.0
"""Seconds between pings of a quiet socket."""
PING_TIMEOUT: Final = 20.0
"""Seconds to wait for a pong; then the socket is dropped."""
BUDGET: Final = 16_384
"""Bytes that the flooding links read together in one iteration: about 100 short frames."""
LEAST: Final = 2_048
"""Bytes that every link may read in one iteration. Shorter reads cost more than their frames."""

_REASON_BYTES: Final = 123
_flooding: Final["WeakSet[BudgetedReads]"] = WeakSet()


def message_limit(admission: Admission) -> int:
    """Return the bytes that a server may buffer for one message of a peer that dialed us.

    Only legacy nodes send large messages, and `require` admits none of them.
    """
    return Limits().frame_accepted if admission is Admission.REQUIRE else MESSAGE_LIMIT


def truncate_reason(reason: str) -> str:
    """Cut a reason to what a close frame has room for, in whole characters (RFC 6455, 5.5)."""
    return reason.encode()[:_REASON_BYTES].decode(errors="ignore")


class BudgetedReads(asyncio.Protocol):
    """Gives `data_received` of a protocol its share of `BUDGET`.

    List it as the first base, and `asyncio.BufferedProtocol` as the last.
    """

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002
        """Return where to read to. TLS reads into slices, and those of a bytearray are copies."""
        share = BUDGET // len(_flooding) if self in _flooding else 0
        self._read_into = memoryview(bytearray(max(LEAST, share)))
        return self._read_into

    def buffer_updated(self, nbytes: int) -> None:
        """Pass on what was read. A link floods as long as it fills its buffer."""
        if nbytes == len(self._read_into):
            _flooding.add(self)
        else:
            _flooding.discard(self)
        self.data_received(bytes(self._read_into[:nbytes]))

    def connection_lost(self, exc: Exception | None) -> None:
        """Leave the budget to the others."""
        _flooding.discard(self)
        super().connection_lost(exc)
