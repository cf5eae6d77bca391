"""Application messages, which are sent to one member or broadcast to all of them.

Messages are delivered at most once and in order, and are never stored. They travel in `Post`
frames, so their statistics and limits have names such as `postsSent` and `posts_held`. The frames
from one sender to one destination form a *stream*, and have consecutive sequence numbers.
Broadcasts are a separate stream. Lost frames aren't retransmitted. Instead, the receiver reports a
*gap* to its listeners.

To let receivers detect the loss of its last frames, the sender follows them with a *trailer*: an
empty frame that repeats the last sequence number.

    outbound    `UserMessages`, the entry point; assigns sequence numbers and sends trailers
    inbound     puts incoming frames in order, and reports gaps
    router      chooses the links for each frame, and applies backpressure
    deadlines   calculates when the sender of a query stops waiting for replies

Before a message arrives here, `gossip.services.messages` validates it, and
`gossip.runtime.message_queue` makes the sender wait while the connections are congested. On the
receiving node, `gossip.runtime.streams.listeners` delivers the message to its listeners.

Start reading at `UserMessages` in `outbound`.
"""
