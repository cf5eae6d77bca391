"""Helpers that read from the runtime's change feed and inbox."""

import asyncio

from gossip.core.machine.events import Event
from gossip.runtime.inbox import Inbox
from gossip.runtime.streams.feed import Feed
from gossip.runtime.streams.watch import ChangeFilter, Watch

EVERYTHING = ChangeFilter()


def begin(feed: Feed, interest: ChangeFilter = EVERYTHING, after: str | None = None) -> Watch:
    return feed.watch(interest, after, asyncio.get_running_loop())


def drain(inbox: Inbox) -> list[Event]:
    events = []
    while (event := inbox.next()) is not None:
        events.append(event)
    return events
