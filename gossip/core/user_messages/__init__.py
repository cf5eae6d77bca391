"""User messages, to all members or to one: at most once, in order, and never stored.

Theory of operation. A node numbers its frames for each destination: all members, or one. A receiver
delivers each such *stream* by number, and reports a *gap* where a frame is lost. No frame is sent
twice. A *trailer* is a frame without messages that repeats the last number, so that the loss of a
last frame shows too. On the wire, a frame of messages is a `Post`.

    items       the messages that users send, and that listeners get
    outbound    `UserMessages`, the entry point; our own sequence numbers and trailers
    inbound     puts the frames of other members in order, and reports gaps
    router      which links a frame takes, and backpressure
    deadlines   when the sender of a query stops waiting
"""

from gossip.core.user_messages.items import CAPABILITY, DeliveredMessage, DeliveryGap, Outgoing

__all__ = ["CAPABILITY", "DeliveredMessage", "DeliveryGap", "Outgoing"]
