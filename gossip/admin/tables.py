"""The tables of a node in the admin."""

from django.contrib import admin

from gossip.admin import entries, pages
from gossip.models import EntryRow, HistoryRow, NodeRow, PeerRow


def register(site: admin.AdminSite = admin.site) -> None:
    """Register the node's pages with this admin site."""
    for model, options in (
        (EntryRow, entries.EntryAdmin),
        (PeerRow, pages.MemberAdmin),
        (NodeRow, pages.NodeAdmin),
        (HistoryRow, pages.HistoryAdmin),
    ):
        # The project may have registered a table itself.
        if not site.is_registered(model):
            site.register(model, options)
