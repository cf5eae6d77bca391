"""Many keys in one request: the export of the state."""

from collections.abc import AsyncIterator, Iterable

from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import parsers
from gossip.api.responses import begin, chunked
from gossip.api.serializers import ExportQuerySerializer
from gossip.api.views.base import NodeView
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry


class ExportView(NodeView):
    """`/gossip/export`."""

    query = ExportQuerySerializer()

    async def get(self, request: Request) -> HttpResponseBase:
        """All entries and tombstones, as the file that `gossipnode export` writes."""
        parsers.refuse_options(request, *self.query.fields)
        found = await begin(services.aslices(**self.query.read(request), tombstones=True))
        if damaged := (await services.aoverview()).damaged:
            raise services.Unavailable(f"the export would lack keys that are damaged: {damaged}")
        return chunked(_lines(found), "application/x-ndjson")


async def _lines(slices: AsyncIterator[list[Entry]]) -> AsyncIterator[Iterable[bytes]]:
    """Yield the format of `gossip.stores.archive`. After an error, the last line is missing."""
    yield [b'{"format":"gossipnode-state","release":1}\n']
    count = 0
    async for entries in slices:
        count += len(entries)
        yield (encode_entry(entry) + b"\n" for entry in entries)
    yield [b'{"entries":%d}\n' % count]
