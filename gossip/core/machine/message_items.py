"""The types of the application messages that clients send and listeners receive."""

import msgspec

REPLIES = "_reply/"
"""The topic prefix for replies to queries. A reply is delivered only to the sender of the query."""

Position = tuple[int, int, int]
"""Identifies a broadcast message, with the same value on every node. It consists of the sender's
process (`Post.run`), the frame's sequence number, and the index within the frame."""


class Outgoing(msgspec.Struct, frozen=True, gc=False):
    """A message that a local client wants to send.

    The caller must already have validated the topics, which have the same limits as keys.
    """

    topic: str
    value: bytes
    """The message's payload, as JSON that `canonical_json.normalise` has normalized."""
    to: str = ""
    """The recipient's node ID, which may be this node's own, or empty to broadcast the message."""
    reply: str = ""
    """The topic for replies; empty if the sender expects none."""
    timeout: int = 0
    """Milliseconds for which the sender waits for replies."""


class DeliveredMessage(msgspec.Struct, frozen=True, gc=False):
    """A message to pass to this node's listeners. See `Outgoing` for the undocumented fields."""

    sender: str
    """The sender's node ID, established by the link that the frame arrived on or by its
    signature."""
    topic: str
    value: bytes
    to: str = ""
    reply: str = ""
    position: Position | None = None
    """The position of a broadcast message in the sender's stream, or None for a direct message."""
    deadline: int | None = None
    """When the sender stops waiting for replies, as Unix time in milliseconds on our clock, or None
    if unknown."""


class DeliveryGap(msgspec.Struct, frozen=True, gc=False):
    """Tells listeners that messages from this sender may have been lost at this point."""

    sender: str
