"""Publishes entry changes, member changes and messages to groups on the channel layer.

A Channels consumer receives them by joining a group:

    class Flags(AsyncWebsocketConsumer):
        async def connect(self):
            self.position = Position()
            await self.channel_layer.group_add(await entries_group(), self.channel_name)
            await self.accept()

        async def gossip_entries(self, message):
            if self.position.missed(message):
                ...  # read the entries again
            else:
                await self.send(message["changes"])

Start reading at `groups`, which defines the groups and their messages. `publisher` sends them.
"""

from gossip.layer.groups import Position, entries_group, members_group, messages_group

__all__ = ["Position", "entries_group", "members_group", "messages_group"]
