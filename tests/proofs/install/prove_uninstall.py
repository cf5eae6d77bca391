"""Checks what `make uninstall` removes, and what it keeps."""

import pytest

from tests.proofs.install.hosts import KEYS, READY, in_both_layouts

pytestmark = pytest.mark.full

DATA = "/var/lib/gossipnode"


def assert_uninstalled(host):
    host.assert_stopped()
    assert host.run("find /etc/systemd /etc/sysusers.d /usr/local -name 'gossipnode*'") == ""
    assert host.run("systemctl list-units --all --no-legend 'gossipnode*'") == ""
    host.run("test ! -e .venv")


@in_both_layouts
def test_installation_after_uninstall_finds_data(host):
    secrets = f"cat {DATA}/identity.pem /etc/gossipnode/*"
    before = host.run(secrets)
    output = host.run("make uninstall")
    assert f"  {DATA}\n  /etc/gossipnode\n" in output
    assert_uninstalled(host)

    host.reuse_packages()
    assert host.install([host], "").endswith(READY)
    assert host.run("gossipnode get kept") == "yes\n"
    assert host.run(secrets) == before


@in_both_layouts
def test_purge_keeps_user_and_files_behind_link_and_mount(host):
    user = host.run("id gossipnode")
    host.run(f"""
        mkdir -p /srv/linked /srv/mounted {DATA}/old/disk; touch /srv/linked/a /srv/mounted/b
        ln -s /srv/linked {DATA}/link; ln -s /srv/linked /etc/gossipnode/link
        mount --bind /srv/mounted {DATA}/old/disk
        make uninstall PURGE=yes
    """)
    assert_uninstalled(host)
    left = host.run(f"find /srv {DATA} /etc/gossipnode ! -type d | sort").split()
    assert left == ["/srv/linked/a", "/srv/mounted/b", f"{DATA}/old/disk/b"]
    assert host.run("id gossipnode") == user
    host.run(f"test -s {KEYS}; make uninstall")
