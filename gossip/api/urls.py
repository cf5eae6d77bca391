"""The paths of the HTTP interface. Those without a key or name may have a trailing slash."""

from typing import Final

from django.urls import URLPattern, re_path

from gossip.api.access_rules import AccessLevel
from gossip.api.permissions import guarded
from gossip.api.views import cluster, data, docs, monitoring, streams
from gossip.api.views.base import NodeView, outside_transactions

VIEWS: Final[dict[str, type[NodeView]]] = {
    # Keep the data routes first, for speed. Django tries the patterns in order.
    "gossip/data/<key>": data.KeyView,
    "gossip/data": data.DataView,
    "gossip/batch": data.BatchView,
    "gossip/messages": streams.MessagesView,
    "gossip/tags": cluster.TagsView,
    "gossip/tags/<name>": cluster.TagView,
    "gossip/peers": cluster.PeersView,
    "gossip/peers/<id>": cluster.PeerView,
    "gossip/stats": cluster.StatsView,
    "gossip/health": cluster.HealthView,
    "gossip/history": cluster.HistoryView,
    "gossip/state": data.StateView,
    "gossip/export": data.ExportView,
    "gossip/events": streams.EventsView,
    "p2p/peers": cluster.OldPeersView,
    "p2p/stats": cluster.OldStatsView,
    "api/schema": docs.SchemaView,
    "api/docs": docs.DocsView,
    "metrics": monitoring.MetricsView,
    "healthz": monitoring.AliveView,
    "readyz": monitoring.ReadyView,
    "ws": monitoring.LinkView,
}


def _pattern(route: str) -> str:
    start, _, parameter = route.partition("<")
    if parameter:
        # Match any characters, including line breaks. `parsers.key_in_path` extracts the exact key.
        return rf"^{start}(?P<{parameter}[\s\S]+)\Z"
    return rf"^{route}/?\Z"


def unnamed_path(route: str, view: type[NodeView]) -> URLPattern:
    """Return a URL pattern for a view, with access checks.

    The pattern has no name, because a name could clash with one in the site that includes it.
    """
    # Load balancers may probe with OPTIONS, which is HAProxy's default.
    probes = {AccessLevel.PROBE, AccessLevel.HEALTH}
    options = next(filter(probes.__contains__, view.needs.values()), AccessLevel.READ)
    checked = guarded(view.as_view(), {"OPTIONS": options, **view.needs})
    return re_path(_pattern(route), outside_transactions(checked))


urlpatterns = [unnamed_path(route, view) for route, view in VIEWS.items()]
