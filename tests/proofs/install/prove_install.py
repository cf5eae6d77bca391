"""Checks a new installation: its messages, its commands, and its recovery from crashes."""

import pytest

from tests.proofs.install.hosts import (
    KEYS,
    LAYOUTS,
    READY,
    UNITS,
    assert_closed,
    assert_replicates,
    in_parallel,
)
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def test_install_names_missing_peer_and_wrong_key(boot):
    with boot("keys", LAYOUTS) as hosts:
        first, second = hosts
        in_parallel(lambda host: host.reuse_packages(), hosts)
        assert first.install(hosts).endswith(f"waits for: {second.url}\n")
        second.run(".venv/bin/python -m gossipnode key > /root/other.keys")
        refusal = second.install(hosts, "KEYS=/root/other.keys", 2)
        assert "ws://10.0.0.1:3001/ws have different cluster keys" in refusal
        output = second.run(f"rm /etc/gossipnode/cluster.keys; make install KEYS={KEYS}")
        assert output.endswith(READY)
        assert_replicates(hosts, "installed")


def test_node_listens_only_on_port_3001(node):
    listeners = node.run("ss -Hltnp").splitlines()
    # Other tests start nginx.
    addresses = {line.split()[3] for line in listeners if "nginx" not in line}
    assert {each for each in addresses if not each.startswith(("127.", "[::1]"))} == {
        "0.0.0.0:3001"
    }
    assert not any(each.endswith(":6379") for each in addresses)


def test_commands_use_data_of_node(node):
    node.run("""
        cd /root; chmod 0700 .; before=$(ls -A)
        gossipnode backup copy; cmp copy/identity.pem /var/lib/gossipnode/identity.pem
        gossipnode import copy
        GOSSIP_DATA_DIR=/var/lib/gossipnode gossipnode export local.jsonl; test -s local.jsonl
        gossipnode identity; gossipnode keys; gossipnode key; gossipnode token web 2> /dev/null
        rm -r copy local.jsonl; test "$(ls -A)" = "$before"
    """)
    assert "3001" in node.run("cd /root; gossipnode run", 1)
    identities = node.run("find / -xdev -name identity.pem")
    assert identities == "/var/lib/gossipnode/identity.pem\n"
    assert node.run("find /var/lib/gossipnode ! -user gossipnode") == ""


def test_split_node_refuses_second_layout_and_make_clean(cluster):
    assert "leave out LAYOUT" in cluster[0].run("make install LAYOUT=single", 2)
    assert "nothing was deleted" in cluster[0].run("make clean", 2)


def test_killed_processes_restart(cluster, node):
    for unit in UNITS[node.layout]:
        restarts = f"systemctl show --value --property NRestarts {unit}"
        before = node.run(restarts)
        node.run(f"kill -9 $(systemctl show --value --property MainPID {unit})")
        eventually(lambda restarts=restarts, before=before: node.run(restarts) != before)
        assert_replicates(cluster, f"killed/{unit}")


def test_rebooted_nodes_keep_data_and_stay_closed(cluster, stranger):
    rebooted = [host for host in cluster if host is not stranger]
    in_parallel(lambda host: host.reboot(), rebooted)
    assert_replicates(cluster, "rebooted")
    for host in rebooted:
        assert_closed(host, stranger, "secret")
