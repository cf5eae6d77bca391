"""Checks that `systemctl` controls a whole node through the unit `gossipnode`."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.proofs.install.hosts import (
    LAYOUTS,
    LOCAL,
    READY,
    SETTINGS,
    UNITS,
    in_both_layouts,
    in_parallel,
)
from tests.support.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("slow_starts")]

BAD_LINES = {
    "GOSSIP_INTERVAL='2s'": "GOSSIP_INTERVAL='2s' is invalid",
    "GOSSIP_NODE_NAME='node1' # rack 4": "Give a comment its own line",
}
DEPENDENT = """
cat > /etc/systemd/system/shop.service << 'END'
[Unit]
After=gossipnode.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=gossipnode set shop started
ExecStop=gossipnode set shop-stopped yes
[Install]
WantedBy=multi-user.target
END
systemctl enable shop
"""


@pytest.fixture(scope="module")
def slow_starts(boot):
    """Start a paused node of each layout, so that its two minutes pass during the other tests."""

    def start(host):
        host.install_alone()
        unit = UNITS[host.layout][0]
        host.run("systemctl stop gossipnode")
        began = time.monotonic()
        pid = host.run(f"""
            timeout 200 systemctl start gossipnode & start=$!
            until pid=$(systemctl show --value --property MainPID {unit} | grep -vx 0) &&
                grep -q rungossip /proc/$pid/cmdline; do sleep 0.05; done
            kill -STOP $pid; wait $start; echo $pid
        """)
        return host, pid.strip(), time.monotonic() - began

    with boot("slow", LAYOUTS) as hosts, ThreadPoolExecutor() as pool:
        yield [pool.submit(start, host) for host in hosts]


def status(host):
    return host.run("systemctl status --full gossipnode", None)


def assert_fails(host, verb):
    """Assert that a command fails long before `start` would give up waiting."""
    host.run(f"timeout 60 systemctl {verb} gossipnode", 1)


@in_both_layouts
def test_stop_and_start_return_when_done(host):
    host.run("systemctl stop gossipnode; ! pgrep -u gossipnode")
    assert host.show("ActiveState") == "inactive"
    host.run("systemctl start gossipnode")
    host.assert_serves()


@in_both_layouts
def test_restart_and_reload_replace_every_process(host):
    for verb in "restart", "reload":
        before, began = host.pids(), host.run("date +%s.%6N").strip()
        with host.setting(f"GOSSIP_NODE_NAME='after-{verb}'"):
            host.run(f"systemctl {verb} gossipnode")
        host.assert_serves()
        assert not before.items() & host.pids().items()
        assert f"after-{verb}" in host.run("gossipnode members")
        assert "Failed with" not in host.run(f"journalctl --unit gossipnode --since @{began}")


@in_both_layouts
def test_reload_with_bad_setting_leaves_node_running(host):
    before = host.pids()
    for line, reason in (BAD_LINES | {"HOST='10.0.0.99'": "HOST=10.0.0.99"}).items():
        with host.setting(line):
            assert_fails(host, "reload")
        eventually(lambda reason=reason: reason in status(host))
        host.assert_serves()
    assert host.pids() == before


@in_both_layouts
def test_restart_with_bad_setting_fails_with_reason_in_status(host):
    for line, reason in BAD_LINES.items():
        with host.setting(line):
            assert_fails(host, "restart")
            eventually(lambda reason=reason: reason in status(host))
            assert_fails(host, "start")
        host.run("systemctl restart gossipnode")
        host.assert_serves()


@in_both_layouts
def test_start_fails_when_process_exits_and_node_recovers_by_itself(host):
    host.run("systemctl stop gossipnode")
    with host.other_node():
        assert_fails(host, "start")
        eventually(lambda: "in use" in status(host))
    host.assert_recovers()


@in_both_layouts
def test_stop_ends_processes_that_keep_failing(host):
    with host.setting("GOSSIP_INTERVAL='2s'"):
        assert_fails(host, "restart")
        host.run("systemctl stop gossipnode")
        for unit in UNITS[host.layout]:
            eventually(lambda unit=unit: host.show("ActiveState", unit) in {"inactive", "failed"})
        host.assert_stopped()
    host.run("systemctl start gossipnode")
    host.assert_serves()


@in_both_layouts
def test_status_shows_killed_process_and_recovers(host):
    for unit in UNITS[host.layout]:
        before = host.pids()
        host.run(f"""
            kill -9 {before[unit]}
            timeout 20 sh -c 'while systemctl is-active --quiet gossipnode; do sleep 0.1; done'
        """)
        host.assert_recovers()
        assert [each for each, pid in host.pids().items() if pid != before[each]] == [unit]


def test_one_process_restarts_stops_and_starts_alone(loners):
    host = loners[0]
    for unit in UNITS["split"]:
        before = host.pids()
        host.run(f"systemctl restart {unit}")
        host.assert_recovers()
        assert [each for each, pid in host.pids().items() if pid != before[each]] == [unit]
    before = host.pids()
    host.run("systemctl stop gossipnode-daphne@3001")
    eventually(lambda: host.show("ActiveState") != "active")
    host.run("systemctl start gossipnode-daphne@3001")
    host.assert_recovers()
    assert host.show("MainPID", "gossipnode-worker@1") == before["gossipnode-worker@1"]


def test_standby_and_second_web_process_belong_to_node(loners):
    host, added = loners[0], ["gossipnode-worker@2", "gossipnode-web@3002"]
    host.run(f"systemctl enable --now {' '.join(added)}")
    host.run("systemctl stop gossipnode; ! pgrep -u gossipnode")
    assert host.run("make install").endswith(READY)
    assert [host.show("ActiveState", unit) for unit in added] == ["active", "active"]

    second = LOCAL.replace("3001", "3002") + "/gossip/data/kept"
    for worker in "gossipnode-worker@1", "gossipnode-worker@2":
        host.run(f"systemctl stop {worker}")
        eventually(lambda: host.write("standby"))
        eventually(lambda: host.request(second, token=host.root_token()).status == 200)
        host.run(f"systemctl start {worker}")
        host.assert_recovers()

    host.run(f"systemctl disable --now {' '.join(added)}")
    host.assert_recovers()
    # The status must still follow the remaining processes.
    host.run("systemctl stop gossipnode-worker@1")
    eventually(lambda: host.show("ActiveState") != "active")
    host.run("systemctl start gossipnode")
    host.assert_serves()


@in_both_layouts
def test_drop_in_applies_after_reload(host):
    unit = UNITS[host.layout][0]
    host.drop_in(unit, "LimitNOFILE=7000")
    # systemd reads the settings as root, so the node's user doesn't have to.
    host.run(f"chmod 0600 {SETTINGS}; systemctl reload gossipnode; chmod 0640 {SETTINGS}")
    assert host.file_limit(unit) == 7000


@in_both_layouts
def test_disabled_node_stays_down_and_enabled_node_serves_dependent_at_boot(host):
    host.run("systemctl disable gossipnode")
    host.reboot()
    host.assert_stopped()

    host.run(f"systemctl enable gossipnode; {DEPENDENT}")
    host.reboot()
    assert host.show("ActiveState", "shop") == "active"
    assert host.run("gossipnode get shop") == "started\n"

    # At shutdown, the node outlasts the service.
    host.reboot()
    assert host.run("gossipnode get shop-stopped") == "yes\n"


def test_slow_node_starts_after_two_minutes_and_is_not_killed(slow_starts):
    def resume(start):
        host, pid, seconds = start.result()
        assert seconds >= 120
        host.run(f"kill -CONT {pid}")
        host.assert_recovers()
        assert host.show("MainPID", UNITS[host.layout][0]) == pid

    in_parallel(resume, slow_starts)
