"""Changes of the entries and the members, and messages, on the channel layer, for consumers.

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

`groups` names the groups, `messages` says what arrives there, and `publisher` sends it.
"""

from gossip.layer.groups import Position, entries_group, members_group, messages_group

__all__ = ["Position", "entries_group", "members_group", "messages_group"]
