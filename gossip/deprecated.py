"""Deprecated names that are kept for older programs. Each use emits a `DeprecationWarning`.

Importing this module, as `gossip.services` does, adds the deprecated attributes to their classes.
That keeps them out of the class definitions, so a type checker reports programs that use them.
"""

import warnings
from collections.abc import Callable
from hashlib import sha256
from importlib import import_module
from typing import Any, Final

from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.runtime.instruments import Distribution

MOVED: Final = {
    "gossip.host.server_internals": ("gossip.host.servers.server_internals", ["DAPHNE", "check"]),
    "gossip.runtime.server_flow": ("gossip.host.servers.uvicorn_server", ["STALLED"]),
    "gossip.runtime.server_websocket": ("gossip.host.servers.daphne_server", ["READ_SIZE"]),
    "gossipnode.handler": ("gossip.project.routers", ["http_router", "websocket_router"]),
    "gossipnode.prefix": ("gossip.project.prefix", ["Prefixed"]),
    "gossipnode.static_files": ("gossip.host.static_files", ["AT_ONCE", "MAX_AGE", "StaticFiles"]),
}
"""Maps each old module to its replacement, and to the names that can still be imported from it."""

_FORMER_LIMITS: Final = {
    "bytes_per_second": 33_554_432,
    "frames_per_second": 50_000,
    "graveyard": 10_000,
    "history_control": 1_000,
    "lost": 1_000,
    "newcomers": 100,
    "news": 8,
    "over_rate_for": 10.0,
    "prunes": 20_000,
    "pulled": 64,
    "rumors": 1_000,
    "ties": 1_000,
    "trees": 1_000,
    "vouched": 100,
}


def moved(former: str) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` (PEP 562) that forwards an old module's names."""
    present, names = MOVED[former]

    def find(name: str) -> Any:
        if name == "__all__":
            return names
        if name not in names:
            raise AttributeError(f"module {former!r} has no attribute {name!r}")
        _warn(f"{former}.{name}", f"use {present}.{name}")
        return getattr(import_module(present), name)

    return find


def _add(owner: type, name: str, advice: str, read: Callable[[Any], object]) -> None:
    def get(self: object) -> object:
        _warn(f"{owner.__name__}.{name}", advice)
        return read(self)

    setattr(owner, name, property(get, doc=f"Deprecated: {advice}."))


def _add_limit(name: str, value: float) -> None:
    _add(Limits, name, "it has no effect", lambda _: value)


def _warn(name: str, advice: str) -> None:
    # `stacklevel=3` attributes the warning to the line that used the deprecated name.
    warnings.warn(f"{name} is deprecated: {advice}", DeprecationWarning, stacklevel=3)


def _extended(record: PeerRecord) -> bool:
    return record.native or "gx1" in record.capabilities


def _hash(record: PeerRecord) -> int:
    identity = f"{record.node_id} {record.incarnation} {record.started}".encode()
    return int.from_bytes(sha256(identity).digest()[:8], "big")


def _is_another(self: PeerRecord, other: PeerRecord) -> bool:
    _warn("PeerRecord.is_another", "compare node_key")
    endpoints = {self.gossip_endpoint, other.gossip_endpoint}
    return self.started == other.started and len(endpoints) == 2 and None not in endpoints


_add(Distribution, "total", "use counts[-1]", lambda observed: observed.counts[-1])
_add(PeerRecord, "extended", "use native", _extended)
_add(PeerRecord, "life", "use started", lambda record: record.started)
_add(PeerRecord, "hash", "compare node_id and incarnation", _hash)
PeerRecord.is_another = _is_another  # type: ignore[attr-defined]
for _name, _value in _FORMER_LIMITS.items():
    _add_limit(_name, _value)
