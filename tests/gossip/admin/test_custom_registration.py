"""Projects that register the node's model admins themselves keep working."""

from django.contrib.admin import AdminSite

from gossip.admin import entries, stored


def test_model_admins_exported_by_release_0_8_can_be_registered():
    site = AdminSite(name="project")
    site.register(entries.EntryRow, entries.EntryAdmin)
    site.register(stored.PeerRow, stored.PeerAdmin)
    site.register(stored.NodeRow, stored.NodeAdmin)
    assert site.check(None) == []
    names = {url.name for model in (stored.PeerRow, stored.NodeRow) for url in urls(site, model)}
    assert {"gossip_peerrow_changelist", "gossip_noderow_changelist"} <= names


def urls(site, model):
    return site.get_model_admin(model).get_urls()
