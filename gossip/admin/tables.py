"""Registration of the node's pages with an admin site."""

from django.contrib import admin

from gossip.admin.entries import EntryAdmin
from gossip.admin.history import HistoryAdmin
from gossip.admin.members import MemberAdmin
from gossip.admin.node import NodeAdmin
from gossip.models import EntryRow, HistoryRow, NodeRow, PeerRow


def register(site: admin.AdminSite = admin.site) -> None:
    """Add the Node, Members, History and Entries pages to an admin site.

    Models that the project has already registered with the site keep their own model admin.

    Args:
        site: The admin site. The default is `django.contrib.admin.site`.
    """
    for model, model_admin in (
        (EntryRow, EntryAdmin),
        (PeerRow, MemberAdmin),
        (NodeRow, NodeAdmin),
        (HistoryRow, HistoryAdmin),
    ):
        if not site.is_registered(model):
            site.register(model, model_admin)
