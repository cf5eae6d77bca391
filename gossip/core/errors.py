"""The errors of this package, and whose fault each is.

    GossipError
    ├── ConfigurationError   the operator's: nothing was started
    ├── FrameFault           the peer's: the frame was dropped, no state changed
    │   └── EnvelopeFault    the peer's, unless it is a legacy node that relayed the frame
    ├── EntryFault           the peer's or the client's: only this entry was dropped
    ├── WriteRefused         nobody's or the node's: the write did not happen
    ├── WriteUnconfirmed     the peers': the write happened, but may have too few copies
    └── WriteUnanswered      nobody's or the node's: the write may have happened

The core counts the faults of peers by `reason` and logs them, but never raises them to its caller.
"""


class GossipError(Exception):
    """Base of every error that this package raises on purpose."""


class ConfigurationError(GossipError):
    """A setting is missing or invalid. The text is one line with its name and allowed values."""


class FrameFault(GossipError):
    """A frame that violates the protocol. `reason` is a stable word for counters.

    The text is for people, and names the field or the limit.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(detail or reason)
        self.reason = reason


class EnvelopeFault(FrameFault):
    """JSON that is no gossip message. Legacy nodes relay such frames in good faith."""


class _Refusal(GossipError):
    key: str | None = None
    """The key that caused it, if that is known."""

    def __init__(self, reason: str, detail: str = "", key: str | None = None) -> None:
        super().__init__(detail or reason)
        self.reason = reason
        if key is not None:
            # Attributes travel between the processes of a node.
            self.key = key


class EntryFault(_Refusal):
    """A malformed entry. `reason` is a short word for counters."""


class WriteRefused(_Refusal):
    """A local write that did not happen and will not.

    `reason` is one of `behind` (the node catches up, and cannot judge a condition), `clock` (our
    clock disagrees with most peers, or with the stored entry), `condition` (the condition of the
    write does not hold), `copies` (too few peers could confirm it), `damaged` (the row that a
    condition is about is damaged), `journal` (the write could not be made durable), `offline` (the
    server only shows a backup), `overloaded` (too many writes wait), `owner` (the key belongs to
    another node), `quota` (the state would grow too large), `setting` (the tag is from the
    settings), `stopping` and `tags` (no room for this tag).
    """


class WriteUnconfirmed(GossipError):
    """A local write that is made and spreads, but that too few nodes confirmed in time.

    `copies` is the number of nodes that are known to have stored it, this one included. Do not
    repeat the write blindly: a condition would fail, and an increment would count twice.
    """

    def __init__(self, copies: int, detail: str = "") -> None:
        super().__init__(detail or f"the write is made and spreads; confirmed copies: {copies}")
        self.copies = copies


class WriteUnanswered(GossipError):
    """A local write with an unknown result: it may have happened, or may still happen.

    To learn the result, read the key before you write again.
    """

    def __init__(self, why: str) -> None:
        super().__init__(f"{why}: the write may still happen")
