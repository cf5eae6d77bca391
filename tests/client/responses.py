"""HTTP answers of a node, made by tests."""

import json
from typing import Any

import httpx

URL = "http://node.example:3001/gossip/data/k"


def answer(status: int, body: object = None, method: str = "GET", **headers: str) -> httpx.Response:
    """Return an answer with this body: bytes as they are, all else as JSON."""
    content = body if isinstance(body, bytes) else json.dumps(body).encode()
    request = httpx.Request(method, URL)
    return httpx.Response(status, content=content, headers=headers, request=request)


def refused(status: int, message: str, method: str = "GET") -> httpx.Response:
    """Return the answer of a node that refuses a request."""
    return answer(status, {"success": False, "message": message}, method)


def state(first: str, **values: Any) -> httpx.Response:
    """Return a page of the state with entries of version 1; None stands for a delete."""
    data = {
        f"{first}{key}": {"version": 1, "timestamp": 1}
        | ({} if value is None else {"value": value})
        for key, value in values.items()
    }
    return answer(200, {"success": True, "state": {"data": data}})
