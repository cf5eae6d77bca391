"""Helpers that return what a client or an operator would see on a simulated node."""

from collections.abc import Iterable

from gossip.sim.host import Host


def value(host: Host, key: str) -> bytes | None:
    """The value that a reader sees, if any."""
    entry = host.node.get(key)
    return entry.raw if entry is not None and entry.lasts(host.clock().wall) else None


def denied(host: Host, keys: Iterable[str]) -> list[str]:
    """The keys for which this node answers 404."""
    return [
        key for key in keys if value(host, key) is None and not host.node.why_key_may_exist(key)
    ]


def reasons(host: Host) -> tuple[str, ...]:
    """The reasons that the node's health check reports."""
    return host.node.overview(host.clock()).reasons


def words(host: Host) -> list[str]:
    """The kind of each health reason, which is the word before the colon."""
    return [reason.partition(":")[0] for reason in reasons(host)]
