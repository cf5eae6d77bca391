"""Requests to each route of the HTTP API, and the tokens that are allowed to make them."""

from tests.support.clients.api_tokens import ANY_TOKEN, ANYBODY, MAY_LIST, UNSCOPED

PROBES = ("/health", "/healthz", "/readyz", "/ws")

FOR_ANY_TOKEN = (
    "/gossip/events",
    *("/gossip/peers", "/gossip/tags", "/gossip/health", "/gossip/stats", "/metrics"),
    *("/p2p/peers", "/p2p/stats", "/api/schema", "/api/docs", "/help"),
)
WRITE = b'{"key":"shop/k","value":1}'
MESSAGE = b'{"topic":"shop/t","value":1}'

REQUESTS: list[tuple[str, str, bytes, set[str]]] = [
    *(("GET", each, b"", ANYBODY) for each in (*PROBES, "/favicon.ico")),
    *(("GET", each, b"", ANY_TOKEN) for each in FOR_ANY_TOKEN),
    *(("GET", f"/gossip/{each}", b"", MAY_LIST) for each in ("data", "state")),
    ("GET", "/gossip/export", b"", UNSCOPED),
    ("GET", "/", b"", UNSCOPED),
    ("GET", "/gossip/history", b"", UNSCOPED),
    ("GET", "/gossip/data/shop/k", b"", UNSCOPED | {"read", "write"}),
    ("PUT", "/gossip/data/shop/k", b"1", {"api", "write"}),
    ("DELETE", "/gossip/data/shop/k", b"", {"api", "write"}),
    ("POST", "/gossip/data", WRITE, {"api", "write"}),
    ("POST", "/gossip/data", b"key=shop/k&value=1", {"api", "write"}),
    ("POST", "/gossip/batch", b'{"writes":[%b]}' % WRITE, {"api", "write"}),
    ("POST", "/gossip/batch", b'{"writes":[{"key":"x","value":1},%b]}' % WRITE, {"api"}),
    ("POST", "/gossip/batch", b'{"entries":[]}', {"api"}),
    ("POST", "/gossip/batch", b'{"check":["shop/k"]}', {"api", "write"}),
    ("POST", "/gossip/batch", b'{"check":["shop/k","x"]}', {"api"}),
    ("DELETE", "/gossip/peers/0xa", b"", {"api"}),
    ("PUT", "/gossip/tags/shop", b'"1"', {"api", "tags"}),
    ("DELETE", "/gossip/tags/shop", b"", {"api", "tags"}),
    ("GET", "/gossip/messages", b"", {"api", "listen", "other"}),
    ("POST", "/gossip/messages", MESSAGE, {"api", "send"}),
    ("POST", "/gossip/messages", b'{"topic":"shop/t","value":1,"wait":1}', {"api", "send"}),
    ("POST", "/gossip/messages", b'{"messages":[{"topic":"x","value":1},%b]}' % MESSAGE, {"api"}),
    ("POST", "/gossip/messages", b'{"topic":"_reply/1","value":1}', {"api"}),
    (
        "POST",
        "/gossip/messages",
        b'{"topic":"_reply/1","value":1,"to":"0xa"}',
        {"api", "listen", "other"},
    ),
]
"""Each row has a method, a path, a body, and the tokens that are allowed to make the request."""
