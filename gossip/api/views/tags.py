"""The tags of this node."""

from typing import ClassVar

from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import conditions, parsers
from gossip.api.permissions import AccessLevel, require_right
from gossip.api.responses import success
from gossip.api.views.base import NodeView


class TagsView(NodeView):
    """`/gossip/tags`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    of_data = True

    async def get(self, _request: Request) -> HttpResponseBase:
        """The tags of this node."""
        return success(tags=await services.atags())


class TagView(NodeView):
    """`/gossip/tags/:name`."""

    needs: ClassVar = {"PUT": AccessLevel.TAGS, "DELETE": AccessLevel.TAGS}
    parameters: ClassVar = {"PUT": ("ttl",)}

    async def put(self, request: Request, name: str) -> HttpResponseBase:
        """Set a tag of this node: the body is its value."""
        ttl = parsers.write_options(request).lifetime
        conditions.refuse(request, "A tag takes no condition")
        name = parsers.key_in_path(request, name)
        require_right(request, "tags", name)
        await services.atag(name, parsers.text(request), ttl=ttl)
        return success(message=f"Tag '{name}' set")

    async def delete(self, request: Request, name: str) -> HttpResponseBase:
        """Remove a tag of this node."""
        conditions.refuse(request, "A tag takes no condition")
        name = parsers.key_in_path(request, name)
        require_right(request, "tags", name)
        await services.auntag(name)
        return success(message=f"Tag '{name}' removed")
