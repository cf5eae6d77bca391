"""Reads `GOSSIP_TAGS`: `name=value` separated by commas, or a JSON object."""

import msgspec

from gossip.conf.parsers import InvalidValue, Parser
from gossip.core.errors import EntryFault
from gossip.core.members.tags import MOST_BYTES, checked_name, checked_value
from gossip.core.wire.fields import MALFORMED, to_json


def tags_parser() -> Parser[dict[str, str]]:
    """Tags by name."""
    return Parser(
        _parse,
        "name=value separated by commas, or a JSON object of texts, with each name once and at most"
        f" {MOST_BYTES:,} bytes as JSON; a name has 1 to 64 ASCII letters, digits, '_', '.' or '-',"
        " and does not begin with '.' or '-'",
    )


def _parse(text: str) -> dict[str, str]:
    try:
        pairs = _pairs(text)
        tags = {checked_name(name): checked_value(value) for name, value in pairs}
    except (EntryFault, *MALFORMED):
        raise InvalidValue(text) from None
    if len(tags) < len(pairs) or len(to_json(tags)) > MOST_BYTES:
        raise InvalidValue(text)
    return tags


def _pairs(text: str) -> list[tuple[str, str]]:
    if text.startswith("{"):
        return list(msgspec.json.decode(text, type=dict[str, str]).items())
    items = (item.partition("=") for item in text.split(",") if item.strip())
    return [(name.strip(), value.strip()) for name, _, value in items]
