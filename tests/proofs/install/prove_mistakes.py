"""Checks what `make install` does about an operator's mistakes, and on unusual machines."""

import pytest

from tests.proofs.install.hosts import (
    KEYS,
    LAYOUTS,
    READY,
    SETTINGS,
    in_both_layouts,
    in_parallel,
)

pytestmark = pytest.mark.full

DATA = "/var/lib/gossipnode"


def test_first_installation_refuses_bad_arguments_and_port_of_other_node(boot):
    def check(host):
        host.reuse_packages()
        first = f"make install ADDRESS={host.address} KEYS={KEYS}"
        assert "`10.0.0.256` must be" in host.run(f"{first} PEERS=10.0.0.256", 2)
        assert "doesn't take PORT" in host.run(f"{first} PEERS={host.address} PORT=3005", 2)
        host.run(f"""
            mkdir /etc/gossipnode
            echo "GOSSIP_CLUSTER_KEYS_FILE='/etc/gossipnode/cluster.keys'" > {SETTINGS}
        """)
        install = f"make install KEYS={KEYS}" + " LAYOUT=single" * (host.layout == "single")
        with host.other_node():
            assert "Port 3001 is in use" in host.run(install, 2)
        assert host.run("ls /etc/gossipnode") == "node.env\n"
        assert host.run(install).endswith(READY)

    with boot("first", LAYOUTS) as hosts:
        in_parallel(check, hosts)


@in_both_layouts
def test_upgrade_refuses_port_of_other_node(host):
    host.run("systemctl stop gossipnode")
    with host.other_node():
        assert "Port 3001 is in use" in host.run("make install", 2)
    host.run("systemctl start gossipnode")


@in_both_layouts
def test_bad_setting_is_refused_while_node_keeps_running(host):
    before = host.pids()
    with host.setting("GOSSIP_NODE_NAME='node1' # rack 4"):
        assert "Give a comment its own line" in host.run("make install", 2)
        assert "Give a comment its own line" in host.run("gossipnode backup /root/copy", 1)
    with host.setting("GOSSIP_INTERVAL='2s'"):
        assert "GOSSIP_INTERVAL='2s' is invalid" in host.run("make install", 2)
    assert host.pids() == before


def test_redis_starts_without_locale_and_without_notifying_systemd(loners):
    host = loners[0]
    host.run("""
        systemctl set-environment LANG=xx_XX.UTF-8
        printf '#!/bin/sh\\nexec env -u NOTIFY_SOCKET /usr/bin/redis-server "$@"\\n' \
            > /usr/local/bin/redis-server
        chmod +x /usr/local/bin/redis-server
        systemctl daemon-reload; timeout 60 systemctl restart gossipnode
    """)
    host.assert_serves()


@in_both_layouts
def test_failed_start_of_upgraded_node_shows_cause(host):
    host.run('echo \'{"nodeId": "old"}\' > /root/node_state.json')
    # Make the old node log many lines when it stops. systemd keeps using the deleted drop-in
    # until the installer runs `daemon-reload`, so the new node doesn't log those lines.
    host.drop_in("gossipnode", "ExecStopPost=seq 30")
    host.run("rm -r /etc/systemd/system/gossipnode.service.d")
    with host.setting("NODE_STATE_FILE='/root/node_state.json'"):
        assert "node_state.json cannot be read" in host.run("make install", 2)
    assert host.run("make install").endswith(READY)


@in_both_layouts
def test_advice_for_data_on_other_disk_works(host):
    host.run(f"systemctl stop gossipnode; mv {DATA} /srv/node")
    with host.setting("GOSSIP_DATA_DIR='/srv/node'"):
        assert "ReadWritePaths=" in host.run("make install", 2)
        for unit in "gossipnode", "gossipnode-worker@", "gossipnode-daphne@":
            host.drop_in(unit, "ReadWritePaths=/srv/node")
        assert host.run("make install").endswith(READY)
        assert "kept" in host.stored()

    host.run(f"systemctl stop gossipnode; rm -r {DATA}; ln -s /srv/node {DATA}")
    assert "bind mount" in host.run("make install", 2)
    host.run(f"rm {DATA}; mkdir {DATA}; mount --bind /srv/node {DATA}")
    assert host.run("make install").endswith(READY)
    assert "kept" in host.stored()
