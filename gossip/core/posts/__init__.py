"""Messages of users, to all members or to one: at most once, in order, and never stored."""

from gossip.core.posts.items import CAPABILITY, Gap, Message, Outgoing

__all__ = ["CAPABILITY", "Gap", "Message", "Outgoing"]
