"""Messages of users, to all members or to one: at most once, in order, and never stored.

Theory of operation. A node numbers its frames for each destination: all members, or one. A receiver
delivers each such *stream* by number, and reports a *gap* where a frame stays away. No frame is
sent twice. A *mark* is a frame without messages that repeats the last number, so that the loss of a
last frame shows too.

    items          what users send, and what listeners get
    posts          makes frames, and checks those of others
    routes         which links a frame takes, and what a full link does
    destinations   the numbers of our own frames, and when marks are due
    deadlines      when the asker of a query stops waiting
    senders        the runs and streams of the other members
    stream         puts the frames of one stream in order
"""

from gossip.core.posts.items import CAPABILITY, DeliveredMessage, DeliveryGap, Outgoing

__all__ = ["CAPABILITY", "DeliveredMessage", "DeliveryGap", "Outgoing"]
