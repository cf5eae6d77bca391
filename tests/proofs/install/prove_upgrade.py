"""Upgrades a cluster of 0.15.0, closes it and rolls it back, while a local program writes."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from threading import Event

import pytest

from tests.proofs.install.hosts import (
    LAYOUTS,
    LOCAL,
    PUT,
    READY,
    REFUSED,
    RELEASE,
    SETTINGS,
    UNITS,
    assert_closed,
    assert_needs_token,
    assert_replicates,
    in_parallel,
)
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

STOP = "systemctl stop 'gossipnode*'"
STANDBY = "gossipnode-worker@2"


class Program:
    """Writes as `nobody` to the node on each host, and records the status of every write."""

    def __init__(self, hosts):
        self.hosts, self.token = hosts, ""
        self.statuses = {host: {} for host in hosts}

    @contextmanager
    def running(self):
        stop = Event()
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(self._write, host, stop) for host in self.hosts]
            try:
                yield self
            finally:
                stop.set()
            for writer in writers:
                writer.result()

    def acknowledged(self, host):
        return {key for key, status in self.statuses[host].copy().items() if status in {200, 201}}

    def assert_served(self):
        """Assert that no write has been refused, and that every node accepts another one."""
        for host in self.hosts:
            assert REFUSED.isdisjoint(self.statuses[host].copy().values()), host
            before = self.acknowledged(host)
            eventually(lambda host=host, before=before: self.acknowledged(host) > before)

    def _write(self, host, stop):
        for number in count():
            if stop.wait(0.3):
                return
            key = f"shop/{host.number}/{number}"
            answer = host.request(f"{LOCAL}/gossip/data/{key}", PUT, self.token, user="nobody")
            self.statuses[host][key] = answer.status


@pytest.fixture
def hosts(boot):
    """Install a cluster of 0.15.0, with a node of each layout, drop-ins and a standby."""
    with boot("upgrade", LAYOUTS) as hosts:
        in_parallel(lambda host: host.install_release(hosts), hosts)
        hosts[0].run(f"systemctl enable --now {STANDBY}")
        for host, unit in zip(hosts, ["gossipnode-worker@", "gossipnode"], strict=True):
            host.drop_in(unit, "LimitNOFILE=7000")
        assert_replicates(hosts, "before")
        yield hosts


def upgrade(hosts):
    split = hosts[0]
    split.run("sed -i s/=8192/=9000/ /etc/systemd/system/gossipnode-worker@.service")
    for host in hosts:
        output = host.run(f"{STOP}; git checkout --quiet main; make install")
        assert output.endswith(READY)
        assert "gossipnode grant" in output
        assert output.count("Replaced an edited unit") == (host is split)
    assert_taken_over(hosts, "upgraded")


def upgrade_without_stop(hosts):
    for host in hosts:
        assert host.run("git checkout --quiet main; make install").endswith(READY)
    assert_taken_over(hosts, "upgraded-again")


def assert_taken_over(hosts, name):
    """Assert that `gossipnode.service` controls every process, and that the drop-ins apply."""
    assert hosts[0].show("ActiveState", STANDBY) == "active"
    for host in hosts:
        assert host.file_limit(UNITS[host.layout][0]) == 7000
        at_boot = host.run("cd /etc/systemd/system/multi-user.target.wants; echo gossipnode*")
        assert at_boot == "gossipnode.service\n"
        host.run("systemctl stop gossipnode")
        host.assert_stopped()
        host.run("systemctl start gossipnode")
    assert hosts[0].file_limit(STANDBY) == 7000
    assert_replicates(hosts, name)


def close(hosts, program):
    """Follow the three steps that `make install` has printed."""
    first, second = hosts
    program.token = first.grant("shop --write shop/")
    first.copy_tokens([second])
    program.assert_served()
    for host in hosts:
        output = host.run(f"sed -i /^GOSSIP_HTTP_ACCESS=/s/local/api/ {SETTINGS}; make install")
        assert output.endswith(READY)
        assert "gossipnode grant" not in output
    assert_replicates(hosts, "closed")


def roll_back(hosts):
    for host in hosts:
        host.run(f"make uninstall; sed -i /^GOSSIP_HTTP_ACCESS=/s/api/local/ {SETTINGS}")
        layout = "LAYOUT=single" if host.layout == "single" else ""
        host.run(f"git checkout --quiet {RELEASE}")
        host.reuse_packages()
        assert host.run(f"make install {layout}").endswith(READY)
    hosts[0].run(f"systemctl enable --now {STANDBY}")
    assert_replicates(hosts, "rolled-back")


def test_upgrade_closing_and_rollback_refuse_no_write(hosts):
    secrets = "cat /var/lib/gossipnode/identity.pem /etc/gossipnode/cluster.keys"
    before = [host.run(secrets) for host in hosts]

    with Program(hosts).running() as program:
        program.assert_served()
        upgrade(hosts)
        program.assert_served()

        close(hosts, program)
        program.assert_served()
        for host, stranger in hosts, hosts[::-1]:
            assert_closed(host, stranger, "before/1")
            assert host.run("gossipnode get before/1") == "1\n"

        roll_back(hosts)
        program.assert_served()
        for host in hosts:
            assert_needs_token(host, LOCAL, "before/1")

        upgrade_without_stop(hosts)
        program.assert_served()

    acknowledged = set().union(*map(program.acknowledged, hosts))
    for host in hosts:
        eventually(lambda host=host: acknowledged <= host.stored())
    assert [host.run(secrets) for host in hosts] == before


def test_node_on_debians_redis_is_refused_and_printed_commands_upgrade_it(boot):
    with boot("debians-redis", ["split"]) as [host]:
        host.install_release([host])
        host.run(f"""
            {STOP}; systemctl disable gossipnode-redis; systemctl enable --now redis-server
            sed -i "/^GOSSIP_REDIS_URL=/s|=.*|='redis://localhost:6379/0'|" {SETTINGS}
            systemctl start gossipnode-worker@1 gossipnode-daphne@3001
        """)
        eventually(lambda: host.write("kept"))
        state = f"cat {SETTINGS} /etc/systemd/system/gossipnode*.service; pgrep -u gossipnode"
        before = host.run(state)

        refusal = host.run("git checkout --quiet main; make install", 2)
        assert host.run(state) == before

        commands = [line for line in refusal.splitlines() if line.startswith("    ")]
        assert host.run("\n".join(commands)).endswith(READY)
        assert host.run("git branch --show-current") == "main\n"
        assert host.show("ActiveState", "gossipnode-redis") == "active"
        assert "kept" in host.stored()
