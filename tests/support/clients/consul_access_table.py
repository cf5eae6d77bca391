"""Requests to each route of Consul's API, and the tokens that are allowed to make them."""

from tests.support.clients.api_tokens import ANY_TOKEN, MAY_LIST, UNSCOPED

READS = (
    *("catalog/services", "catalog/service/a", "catalog/nodes"),
    *("health/service/a", "health/state/any", "agent/members", "agent/self", "status/leader"),
)
WRITES = [("PUT", "kv/shop/k"), ("DELETE", "kv/shop/k"), ("DELETE", "kv/shop/?recurse")]

REQUESTS = [
    *(("GET", where, ANY_TOKEN) for where in (*READS, "session/list")),
    *(("GET", f"kv/?{option}", MAY_LIST) for option in ("recurse", "keys")),
    ("GET", "kv/shop/k", UNSCOPED | {"read", "write"}),
    ("HEAD", "kv/shop/k?raw", UNSCOPED | {"read", "write"}),
    *((method, where, {"api", "write"}) for method, where in WRITES),
    ("DELETE", "kv/shop?recurse", {"api"}),
]
"""Each row has a method, a path, and the tokens that are allowed to make the request."""
