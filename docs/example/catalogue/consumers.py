"""The WebSocket by which open pages get new prices."""

import json

from channels.db import database_sync_to_async
from channels.generic.websocket import AsyncWebsocketConsumer
from django.template.loader import render_to_string

from catalogue.views import prices
from gossip import layer, services


class Prices(AsyncWebsocketConsumer):
    """Sends the prices whenever a sale begins or ends, at any instance."""

    async def connect(self):
        """Join the group before reading the prices, so that no change is missed."""
        try:
            group = await layer.entries_group()
        except services.NoEngine, services.Unavailable:
            await self.close()  # the page tries again
            return
        self.groups = [group]  # Channels leaves these when the socket closes
        self.position = layer.Position()
        await self.channel_layer.group_add(group, self.channel_name)
        await self.accept()
        await self.send_prices()

    async def gossip_entries(self, message):
        """Handle some changes of flags."""
        # Joining again keeps the membership from expiring.
        await self.channel_layer.group_add(self.groups[0], self.channel_name)
        keys = {change["key"] for change in json.loads(message["changes"])}
        if self.position.missed(message) or "flags/sale" in keys:
            await self.send_prices()

    async def send_prices(self):
        """Send the part of the page that depends on flags."""
        context = await database_sync_to_async(prices)()
        await self.send(render_to_string("catalogue/prices.html", context))
