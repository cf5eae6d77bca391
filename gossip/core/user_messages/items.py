"""The types of user messages: what users send, and what listeners get."""

import msgspec

CAPABILITY = "post1"
"""In the record of a node that receives and forwards messages."""
REPLIES = "_reply/"
"""The prefix of the topics of replies, which only the asker gets."""

Position = tuple[int, int, int]
"""The run of the sender, the number of its frame, and the index in that: equal at every node."""


class Outgoing(msgspec.Struct, frozen=True, gc=False):
    """A message of a local client. The caller has checked topics like keys."""

    topic: str
    value: bytes
    """JSON from `canonical_json.normalise`."""
    to: str = ""
    """The id of a member or of this node; empty: all."""
    reply: str = ""
    """The topic for replies; empty if the sender expects none."""
    timeout: int = 0
    """Milliseconds for which the sender waits for replies."""


class DeliveredMessage(msgspec.Struct, frozen=True, gc=False):
    """A message for the listeners of this node. The other fields are those of `Outgoing`."""

    sender: str
    """A node id, which the link or a signature vouches for."""
    topic: str
    value: bytes
    to: str = ""
    reply: str = ""
    position: Position | None = None
    """None unless the message is for all."""
    deadline: int | None = None
    """When the sender stops waiting, in milliseconds of our wall clock; None if unknown."""


class DeliveryGap(msgspec.Struct, frozen=True, gc=False):
    """Messages of this sender may have been lost here."""

    sender: str
