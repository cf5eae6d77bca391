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
from gossip.utils.log import ThrottledWarnings

PATH: Final = "/ws"
"""The path at which a node accepts links."""
NOT_A_LINK: Final = "gossip.not_a_link"
"""A key in the ASGI messages of the project's own consumers, whose clients bring no proof."""
MESSAGE_LIMIT: Final = Limits().frame_accepted_plain
"""Bytes of an incoming message: a legacy node sends its whole state in one. The core has lower
limits for other peers."""
UNPROVEN_LIMIT: Final = 4 * Limits().frame_of_stranger
"""Bytes that a peer may send in all before its proof is accepted. It needs two frames. The rest is
room for their headers and for pings, and lets the core refuse a frame that is a little too long."""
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
_warnings: Final = ThrottledWarnings()


def message_limit(admission: Admission) -> int:
    """Return the bytes that a server may buffer for one message of a peer that dialed us.

    Only legacy nodes send large messages, and `require` admits none of them.
    """
    return Limits().frame_accepted if admission is Admission.REQUIRE else MESSAGE_LIMIT


def truncate_reason(reason: str) -> str:
    """Cut a reason to what a close frame has room for, in whole characters (RFC 6455, 5.5)."""
    return reason.encode()[:_REASON_BYTES].decode(errors="ignore")


class UnprovenInput:
    """Under `require`, bounds what one WebSocket reads until the peer has proved itself.

    The core sees only whole frames, so it cannot bound one that never ends. What the node sends
    shows when the proof is accepted. A stranger that dialed us gets only a challenge, and one that
    we dialed only our greeting and our proof. A member waits for our next frame before it goes on.
    """

    def __init__(self, admission: Admission, *, dialed: bool = False) -> None:
        self._proven = admission is not Admission.REQUIRE
        self._frames_for_strangers = 2 if dialed else 1
        self._frames_sent = self._bytes_read = 0

    def count_sent(self) -> None:
        """Count a frame of the node. Call it before the peer can respond."""
        self._frames_sent += 1
        self._proven |= self._frames_sent > self._frames_for_strangers

    def waive(self) -> None:
        """Lift the bound, because the WebSocket is no link."""
        self._proven = True

    def admit(self, nbytes: int) -> bool:
        """Count bytes that were read; return False if the socket must be dropped."""
        self._bytes_read += nbytes
        if self._proven or self._bytes_read <= UNPROVEN_LIMIT:
            return True
        _warnings.warn("stranger_dropped", detail=f"it sent over {UNPROVEN_LIMIT} bytes, no proof")
        return False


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
