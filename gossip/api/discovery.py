"""The members as targets for the HTTP service discovery of Prometheus.

https://prometheus.io/docs/prometheus/latest/http_sd/ defines the format.
"""

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote, urlsplit

from gossip.core.members.record import NATIVE
from gossip.core.stats import MemberView

_META: Final = "__meta_gossip_"
_WITH_METRICS: Final = frozenset({NATIVE, "gx1"})
"""Nodes of version 0.1 count as legacy nodes, but have metrics."""
_PORTS: Final = {"http": 80, "https": 443}

_not_in_label = re.compile("[^A-Za-z0-9_]").sub


def target_groups(members: Iterable[MemberView]) -> list[dict[str, object]]:
    """Return a group for each member that has metrics; TypeScript nodes have none."""
    return [
        _group(member, member.record.api_endpoint)
        for member in members
        if member.record.api_endpoint and not _WITH_METRICS.isdisjoint(member.record.capabilities)
    ]


def _group(member: MemberView, endpoint: str) -> dict[str, object]:
    record, url = member.record, urlsplit(endpoint)
    host = f"[{url.hostname}]" if ":" in (url.hostname or "") else url.hostname
    about = {
        "node_id": record.node_id,
        "name": record.called,
        "region": record.region,
        "software": record.software,
        "status": member.status,
    }
    for name, value in sorted(record.tags.items()):
        # One invalid label name would make Prometheus reject the whole answer.
        label = _not_in_label("_", name)
        about[f"tag_{label}"] = value
        # Prometheus takes an empty label for a missing one.
        about[f"tagpresent_{label}"] = "true"
    return {
        "targets": [f"{host}:{url.port or _PORTS[url.scheme]}"],
        "labels": {
            "__scheme__": url.scheme,
            # Prometheus encodes the path itself.
            "__metrics_path__": f"{unquote(url.path).rstrip('/')}/metrics",
            **{_META + name: value for name, value in about.items()},
        },
    }
