"""Validates a peer's URL in the way that a legacy node does before it connects."""

import re
from typing import Any

from websockets.exceptions import InvalidURI
from websockets.uri import WebSocketURI, parse_uri


def dialable(endpoint: Any) -> WebSocketURI | None:
    """The parts of a `ws:` or `wss:` URL; None for anything else."""
    if not isinstance(endpoint, str):
        return None
    try:
        uri = parse_uri(endpoint)
    except InvalidURI, ValueError:  # ValueError comes from an invalid port or host
        return None
    return uri if _is_host(uri.host) else None


def _is_host(host: str) -> bool:
    """As in browsers, a host whose last label is a number must be an IPv4 address."""
    if ":" in host:
        return "%" not in host
    labels = host.removesuffix(".").split(".")
    if not re.fullmatch("[0-9]+|0x[0-9a-f]*", labels[-1]):
        return True
    try:
        *first, last = map(_number, labels)
    except ValueError:
        return False
    return len(first) < 4 and max(first, default=0) < 256 and last < 256 ** (4 - len(first))


def _number(label: str) -> int:
    if not label.isalnum():
        raise ValueError(label)
    if label.startswith("0x"):
        return int(label[2:] or "0", 16)
    return int(label, 8 if label.startswith("0") else 10)
