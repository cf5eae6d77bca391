"""The exceptions of the client.

    ClientError
    ├── BadRequest        the URL, the key, the value or an option cannot be used; nothing was done
    ├── Refused           the node wants a token, or this client may not write; nothing was done
    │   └── StateFull     the write would grow the state beyond the node's quota
    ├── KeyMissing        there is nothing to delete under this key
    ├── MemberMissing     there is no such member to forget, or it cannot get messages
    ├── ConditionFailed   the condition of the write does not hold; nothing was written
    ├── Unreachable       no connection could be made; nothing was done
    ├── Unavailable       the node cannot do it now; nothing was written, try again later
    │   └── Congested     a full queue or a rate limit refused a message; nothing was sent
    ├── AnswerLost        the response was lost; the write or the message may have arrived
    ├── Unconfirmed       the write is made, but fewer nodes than wanted have confirmed a copy
    ├── UnexpectedAnswer  the response is not from a node: perhaps the URL is wrong
    │   └── Unsupported   the node is too old for this request; nothing was done
    └── WaitTimeout       the key did not come in time

`retry` says which requests are repeated after `Unreachable` and `Unavailable`, and where.
"""


class ClientError(Exception):
    """The base of all exceptions of the client; its text is one line for people."""

    def __init__(self, *arguments: object, key: str | None = None) -> None:
        super().__init__(*arguments)
        self.key = key
        """The key that caused a batch to be refused, if one did."""
        self.reason: str | None = None
        """The node's code for a refusal, such as `quota`, if it gives one."""


class BadRequest(ClientError):
    """The URL, the key, the value or an option cannot be used, or the client is closed."""


class Refused(ClientError):
    """The node wants a token, or this client may not write."""


class StateFull(Refused):
    """The write would grow the state beyond the node's `GOSSIP_MAX_STATE_BYTES`."""


class KeyMissing(ClientError):
    """The key to delete had no value on the node that handled the request."""


class MemberMissing(ClientError):
    """The node knows no member with this id, or that member cannot get messages."""


class ConditionFailed(ClientError):
    """The condition of the write does not hold, or the member to forget is connected."""


class Unreachable(ClientError):
    """No connection to the node could be made."""


class Unavailable(ClientError):
    """The node, or a proxy in front of it, cannot do it now."""

    retry_after: float | None = None
    """The seconds to wait if the request was throttled with status 429, and otherwise None."""


class Congested(Unavailable):
    """A message was refused with status 429, so nothing was sent."""

    throttled: bool = False
    """True if a rate limit refused the request, and False if the node's message queue is full."""

    retry_after: float = 1.0
    """Seconds that the node asks senders to wait."""


class AnswerLost(ClientError):
    """A write or a message was sent, and no response says what became of it."""


class Unconfirmed(ClientError):
    """The write is made and spreads, but fewer nodes than wanted have confirmed a copy."""

    def __init__(self, *arguments: object, copies: int = 1, key: str | None = None) -> None:
        super().__init__(*arguments, key=key)
        self.copies = copies
        """Nodes that are known to have the write on their disks."""


class UnexpectedAnswer(ClientError):
    """The response is not from a node: perhaps the URL is wrong."""


class Unsupported(UnexpectedAnswer):
    """The node is too old for this request."""


class WaitTimeout(ClientError):
    """The key did not come in time."""
