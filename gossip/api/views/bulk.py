"""Many keys in one request: batches of writes, and the export of the state."""

from collections.abc import AsyncIterator, Iterable, Sequence
from typing import ClassVar

import msgspec
from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import batches, parsers, scopes, warnings
from gossip.api.permissions import AccessLevel, require_right, require_unscoped, rights_of
from gossip.api.responses import acknowledged, chunked, prefetch
from gossip.api.serializers import ExportQuerySerializer
from gossip.api.views.base import NodeView
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry
from gossip.formats.export import FIRST_LINE, last_line
from gossip.services.batches import abatch_counted, amerge_counted


class BatchView(NodeView):
    """`/gossip/batch`."""

    needs: ClassVar = {"POST": AccessLevel.WRITE}

    async def post(self, request: Request) -> HttpResponseBase:
        """Write or merge many keys in one commit: all or none at this node."""
        batch = await batches.read(request)
        copies = parsers.none_if_unset(batch.copies)
        if batch.writes is None:
            require_unscoped(request)
            merged = await _merge(batch.entries or (), copies)
            changed = warnings.warnings_field(batches.merged_values(batch.entries or ()))
            return acknowledged(merged, newer=merged.result, **changed)
        # One more than the limit is enough for the refusal.
        writes = list(batches.writes(batch.writes[: services.LIMITS.batch_keys + 1]))
        for write in writes:
            require_right(request, "write", write.key)
        try:
            written = await abatch_counted(writes, copies)
        except services.WriteUnconfirmed as error:
            given = ((w.key, w.value, None) for w in writes if isinstance(w.value, msgspec.Raw))
            raise warnings.Unconfirmed(error, warnings.warnings_field(given)) from None
        changed = warnings.warnings_field(
            (write.key, write.value, entry.value)
            for write, entry in zip(writes, written.result, strict=True)
            if entry is not None and isinstance(write.value, msgspec.Raw)
        )
        return acknowledged(written, results=list(map(_result, writes, written.result)), **changed)


class ExportView(NodeView):
    """`/gossip/export`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    query = ExportQuerySerializer()
    of_data = True
    lists_keys = True

    async def get(self, request: Request) -> HttpResponseBase:
        """All entries and tombstones, as the file that `gossipnode export` writes."""
        found = await prefetch(
            scopes.slices(rights_of(request), **self.query.read(request), tombstones=True)
        )
        if damaged := (await services.aoverview()).damaged:
            raise services.Unavailable(f"the export would lack keys that are damaged: {damaged}")
        return chunked(_lines(found), "application/x-ndjson")


async def _merge(lines: Sequence[msgspec.Raw], copies: object) -> services.Written[int]:
    try:
        return await amerge_counted(lines, copies)
    except services.WriteUnconfirmed as error:
        raise warnings.Unconfirmed(
            error, warnings.warnings_field(batches.merged_values(lines))
        ) from None
    except services.WriteRefused as refusal:
        if refusal.reason != "clock" or refusal.key is None:
            raise
        # The version is a thousand years ahead: no clock is to blame, and no retry helps.
        why = f"{refusal}: a version is a time in milliseconds since 1970"
        raise services.WriteRefused("version", why, refusal.key) from None


def _result(write: services.Write, entry: Entry | None) -> dict[str, object]:
    result: dict[str, object] = {"key": write.key, "version": 0 if entry is None else entry.version}
    if entry is not None and entry.expires_at is not None:
        result["expiresAt"] = entry.expires_at
    return result


async def _lines(slices: AsyncIterator[list[Entry]]) -> AsyncIterator[Iterable[bytes]]:
    """Yield the lines of an export. After an error, the last line is missing."""
    yield [FIRST_LINE]
    count = 0
    async for entries in slices:
        count += len(entries)
        yield (encode_entry(entry) + b"\n" for entry in entries)
    yield [last_line(count)]
