"""Builds fake HTTP responses of a node for the client's tests."""

import json
from typing import Any

import httpx2

from gossip.texts.http_errors import error_json

URL = "http://node.example:3001/gossip/data/k"


def answer(
    status: int, body: object = None, method: str = "GET", **headers: str
) -> httpx2.Response:
    """Return a response with this body. Any body other than bytes is encoded as JSON."""
    content = body if isinstance(body, bytes) else json.dumps(body).encode()
    request = httpx2.Request(method, URL)
    return httpx2.Response(status, content=content, headers=headers, request=request)


def refused(status: int, message: str, method: str = "GET", reason: str = "") -> httpx2.Response:
    """Return the JSON error response with which a node rejects a request."""
    return answer(status, error_json(status, message, reason), method)


def state(first: str, **values: Any) -> httpx2.Response:
    """Return a key listing with one entry of version 1 for each keyword argument.

    Each key starts with the prefix `first`. A value of None produces a tombstone.
    """
    data = {
        f"{first}{key}": {"version": 1, "timestamp": 1}
        | ({} if value is None else {"value": value})
        for key, value in values.items()
    }
    return answer(200, {"success": True, "state": {"data": data}})


def event(kind: str, number: int | None = None, **data: Any) -> bytes:
    named = "" if number is None else f"id: e-{number}\n"
    return f"{named}event: {kind}\ndata: {json.dumps(data)}\n\n".encode()


def written(key: str, value: object, version: int, number: int) -> bytes:
    return event("data_set", number, key=key, value=value, version=version)
