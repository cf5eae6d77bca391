"""A consumer that forwards every message from the node's groups to its WebSocket client."""

from collections import defaultdict
from typing import Any

from channels.generic.websocket import AsyncJsonWebsocketConsumer

from gossip import layer


class Changes(AsyncJsonWebsocketConsumer):
    async def connect(self) -> None:
        self.groups = [await layer.entries_group(), await layer.members_group()]
        self.groups.append(await layer.messages_group())
        self.positions: dict[str, layer.Position] = defaultdict(layer.Position)
        for group in self.groups:
            await self.channel_layer.group_add(group, self.channel_name)
        await self.accept()

    async def gossip_entries(self, message: dict[str, Any]) -> None:
        await self.send_json(message | {"missed": self.positions[message["type"]].missed(message)})

    gossip_members = gossip_messages = gossip_entries
