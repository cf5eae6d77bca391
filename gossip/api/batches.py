"""Parses the body of `POST /gossip/batch`.

`gossip.services` validates the keys, the values and the size of the batch.
"""

from collections.abc import Iterator
from typing import Final

import msgspec
from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip import services
from gossip.api import parsers, throttling
from gossip.core.replica.canonical_json import refuse_repeated_names
from gossip.services import LIMITS, EntryFault
from gossip.services.batches import key_in, with_key

MAX_BATCH: Final = LIMITS.batch_bytes
"""The maximum size of a batch request's body, in bytes."""


class BatchBody(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The body of a batch request. It must have exactly one of `writes`, `entries` and `check`."""

    writes: list[msgspec.Raw] | None = None
    entries: list[msgspec.Raw] | None = None
    """Entries to merge, each in the format of a line from an export file."""
    check: list[str] | None = None
    """For a dry run, the keys that the client wants to write."""
    copies: parsers.CopiesField = msgspec.UNSET


class _Write(parsers.WriteOptions, forbid_unknown_fields=True, kw_only=True):
    key: str
    value: msgspec.Raw = msgspec.Raw()
    """Empty if the write has no `value` field. JSON `null` counts as a value."""
    delete: bool = False


class _InvalidTtl(EntryFault):
    hint = parsers.TTL_HINT


_decode_batch = msgspec.json.Decoder(BatchBody).decode
_decode_write = msgspec.json.Decoder(_Write).decode


async def read(request: HttpRequest) -> BatchBody:
    """Parse the body of a batch request.

    Large bodies wait in a queue, so that parsing them doesn't starve the event loop. Raises
    `WriteRefused` if that wait times out, and a DRF exception if the body is invalid.
    """
    parsers.refuse_conditions(request, "Add `ifVersion` to each write instead")
    text = parsers.body(request, MAX_BATCH)
    await throttling.throttle(len(text), services.WriteRefused)
    batch = parsers.decoded(text, _decode_batch, BatchBody)
    if [batch.writes, batch.entries, batch.check].count(None) != 2:
        raise ParseError("Invalid request body: expected one of `writes`, `entries` and `check`")
    if batch.check is not None and batch.copies is not msgspec.UNSET:
        raise ParseError("Invalid request body: you can't combine `check` with `copies`")
    return batch


def writes(texts: list[msgspec.Raw]) -> Iterator[services.Write]:
    """Decode the writes one by one. A malformed one raises `EntryFault`, with its key if known."""
    kept = []
    for index, text in enumerate(texts):
        try:
            kept.append(parsed := _decode_write(text))
            version = parsed.if_version
            only_if = None if version is msgspec.UNSET else parsers.at_version(version)
        except (msgspec.DecodeError, ParseError) as error:
            problem = f"invalid `writes[{index}]`: {parsers.describe_error(error, _Write)}"
            fault = _InvalidTtl if parsers.is_about_ttl(error) else EntryFault
            raise fault("batch", problem, key_in(bytes(text))) from None
        yield services.Write(
            parsed.key,
            parsed.value or msgspec.UNSET,
            delete=parsed.delete,
            ttl=parsed.lifetime,
            only_if=only_if,
        )
    # Check all writes at once, which is faster. Only an error needs to know which write it is in.
    try:
        refuse_repeated_names(msgspec.json.encode(texts), msgspec.json.encode(kept))
    except EntryFault:
        for text, parsed in zip(texts, kept, strict=True):
            try:
                refuse_repeated_names(bytes(text), b"")
            except EntryFault as fault:
                raise with_key(parsed.key, fault) from None
        raise
