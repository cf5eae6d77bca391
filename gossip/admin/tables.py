"""The tables of a node in the admin."""

from django.contrib import admin

from gossip.admin import entries, stored


def register(site: admin.AdminSite = admin.site) -> None:
    """Register the tables with this admin site, and with them the pages of the running node."""
    for model, options in (
        (entries.EntryRow, entries.EntryAdmin),
        (stored.PeerRow, stored.PeerAdmin),
        (stored.NodeRow, stored.NodeAdmin),
    ):
        # The project may have registered a table itself.
        if not site.is_registered(model):
            site.register(model, options)
