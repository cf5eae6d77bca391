"""Reads the body of `POST /gossip/batch`. The services check keys, values and their number."""

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec
from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip import services
from gossip.api import parsers, throttling
from gossip.services import LIMITS, EntryFault

MAX_BATCH: Final = LIMITS.batch_bytes
"""Bytes of the body."""


class BatchBody(msgspec.Struct, forbid_unknown_fields=True):
    """The body, which has exactly one of these lists."""

    writes: list[msgspec.Raw] | None = None
    entries: list[msgspec.Raw] | None = None
    """Lines of an export."""
    check: list[str] | None = None
    """Keys that the client would write. This is a list of its own, because an older node might
    ignore a flag on a write, and make the write."""
    copies: parsers.CopiesField = msgspec.UNSET


class _Write(parsers.WriteOptions, forbid_unknown_fields=True, kw_only=True):
    key: str
    value: msgspec.Raw = msgspec.Raw()
    """Empty if there is none; `null` is a value."""
    delete: bool = False


class _Keyed(msgspec.Struct):
    key: str
    value: msgspec.Raw = msgspec.Raw()


_MALFORMED: Final = (msgspec.DecodeError, UnicodeDecodeError)
_decode_batch = msgspec.json.Decoder(BatchBody).decode
_decode_write = msgspec.json.Decoder(_Write).decode
_decode_keyed = msgspec.json.Decoder(_Keyed).decode


async def read(request: HttpRequest) -> BatchBody:
    """Return the body, after throttling. Raises DRF's exceptions, and `WriteRefused`."""
    parsers.refuse_conditions(
        request, "A batch takes no condition in a header: give a write `ifVersion`"
    )
    text = parsers.body(request, MAX_BATCH)
    await throttling.throttle(len(text), services.WriteRefused)
    batch = parsers.decoded(text, _decode_batch, BatchBody)
    if [batch.writes, batch.entries, batch.check].count(None) != 2:
        raise ParseError("Invalid request body: expected either `writes` or `entries`, or `check`")
    if batch.check is not None and batch.copies is not msgspec.UNSET:
        raise ParseError("Invalid request body: `check` writes nothing, so it takes no `copies`")
    return batch


def writes(texts: Iterable[msgspec.Raw]) -> Iterator[services.Write]:
    """Decode the writes one by one. Raises `EntryFault`, with the key if the write has one."""
    for index, text in enumerate(texts):
        try:
            parsed = _decode_write(text)
            only_if = parsers.at_version(parsed.if_version)
        except (*_MALFORMED, ParseError) as error:
            problem = f"invalid `writes[{index}]`: {parsers.describe_error(error, _Write)}"
            raise EntryFault("batch", problem, _key(text)) from None
        yield services.Write(
            parsed.key,
            parsed.value or msgspec.UNSET,
            delete=parsed.delete,
            ttl=parsed.lifetime,
            only_if=only_if,
        )


def merged_values(lines: Iterable[msgspec.Raw]) -> Iterator[tuple[str, msgspec.Raw, None]]:
    """Yield the keys and values of lines that the services have accepted, for `warnings_field`."""
    return ((line.key, line.value, None) for line in map(_decode_keyed, lines) if line.value)


def _key(text: msgspec.Raw) -> str | None:
    try:
        return _decode_keyed(text).key
    except _MALFORMED:
        return None
