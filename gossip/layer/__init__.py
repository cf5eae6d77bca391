"""Publishes changes of entries and members, and messages, to groups of the channel layer.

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

`groups` defines the groups and their messages, and `publisher` sends them.
"""

from gossip.layer.groups import Position, entries_group, members_group, messages_group

__all__ = ["Position", "entries_group", "members_group", "messages_group"]
