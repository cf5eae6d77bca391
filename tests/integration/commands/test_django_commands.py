"""Django's usual commands, run in a fresh clone, all work on the same node.

Tests that need the default ports run in their own network namespace, where those ports are free.
"""

import functools
import os
import re
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, BackgroundProcess, checkout_environment, run_python
from tests.support.clients.admin_browser import NAME, PASSWORD, Browser
from tests.support.clients.node_client import Client
from tests.support.network.network_namespace import in_own_network, skip_without_own_network
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

DAPHNE = "daphne gossipnode.asgi:application"
RUNGOSSIP = "python manage.py rungossip"
WORKER = f"{RUNGOSSIP} --no-web"
RUNSERVER = "python manage.py runserver"


class Terminal(BackgroundProcess):
    """A command line that runs in a directory, with the programs of the virtual environment."""

    def __init__(self, line, directory):
        env = checkout_environment(PATH=f"{Path(sys.executable).parent}:{os.environ['PATH']}")
        if "createsuperuser" in line:
            line += f" --noinput --username {NAME} --email a@example.org"
            env["DJANGO_SUPERUSER_PASSWORD"] = PASSWORD
        super().__init__(["bash", "-c", f"exec env {line}"], cwd=directory, env=env)

    def events(self, event):
        return re.findall(rf"event=(?:{event})\b.*", self.text)

    def stop(self):
        assert super().stop(timeout=30) == 0, self.text


class Clone(ExitStack):
    """A fresh checkout of the project, which has no data directory yet."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        (directory / "manage.py").symlink_to(ROOT / "manage.py")

    def run(self, line, status=0):
        terminal = self.enter_context(Terminal(line, self.directory))
        assert terminal.wait(120) == status, terminal.text
        assert "Traceback" not in terminal.text
        return terminal.text

    def start(self, line):
        terminal = self.enter_context(Terminal(line, self.directory))
        events = "standing_by|node" if "--no-web" in line else "standing_by|listening"
        eventually(lambda: terminal.events(events) or terminal.child.poll() is not None)
        assert terminal.child.poll() is None, terminal.text
        return terminal

    def make_user(self):
        self.run("python manage.py migrate")
        self.run("python manage.py createsuperuser")

    def admin(self, port, *titles):
        """Log in to the admin, and return the pages that the index links to under these titles."""
        with closing(Browser(NodeProcess(port, self.directory / "unused"))) as browser:
            index = browser.log_in().text
            return [browser.get(re.findall(rf'href="([^"]*)">{it}<', index)[0]) for it in titles]

    def peer_of(self, port):
        """Start a second node that joins through `port`, and return a client for it.

        The second node accepts no peer connections, so it can reconnect only if the first node
        advertises a correct address.
        """
        settings = {
            "GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{port}/ws",
            "GOSSIP_PUBLIC_URL": "none",
        }
        node = NodeProcess(3002, self.directory / "peer", settings=settings)
        # Don't fork from the suite's preloaded process, which is in another network namespace.
        node.warm, node.migrates = False, True
        return self.enter_context(node).client

    def nodes(self):
        return sorted(each.name for each in self.directory.glob("data/*"))


@pytest.fixture
def clone(tmp_path):
    with Clone(tmp_path) as made:
        yield made


def on_default_ports(test):
    @functools.wraps(test)
    def isolated(**arguments):
        skip_without_own_network()
        in_own_network(lambda: test(**arguments))

    return pytest.mark.full(isolated)


def assert_reaches(peer, port):
    """Assert that `peer` lists only the node at `port`, and that its writes replicate there."""

    def listed():
        peers = peer.get("/gossip/peers").json["peers"][1:]
        return [(each["gossipEndpoint"], each["status"]) for each in peers]

    value = peer.set("counter", 0)
    peer.set("counter", value)
    eventually(lambda: listed() == [(f"ws://localhost:{port}/ws", "active")])
    eventually(lambda: Client(port).read("counter").json.get("data") == value)


@on_default_ports
@pytest.mark.parametrize("server", [DAPHNE, RUNSERVER])
def test_server_without_options_uses_same_data_directory_as_manage_py(clone, server):
    clone.make_user()
    [line] = clone.start(server).events("listening")
    assert "url=http://127.0.0.1:8000" in line
    assert f"{clone.directory}/data/3001" in line
    Client(8000).set("colour", "blue")
    assert "colour" in clone.admin(8000, "Entries")[0]
    assert clone.nodes() == ["3001"]


@on_default_ports
@pytest.mark.parametrize("ports", [(8000, 3001), (3001, 8000)])
def test_daphne_and_rungossip_form_one_node_and_take_over_from_each_other(clone, ports):
    lines = {8000: DAPHNE, 3001: RUNGOSSIP}
    running = {port: clone.start(lines[port]) for port in ports}
    # Give the peer a public URL. The node's port changes at a takeover, so the node must be able to
    # connect to the peer to announce the new port.
    clone.start(f"PORT=3002 GOSSIP_BOOTSTRAP_PEERS=ws://localhost:{ports[1]}/ws {RUNGOSSIP}")
    for first, second in (ports, ports[::-1]):
        assert_reaches(Client(3002), first)
        running[first].stop()
        assert_reaches(Client(3002), second)
        running[first] = clone.start(lines[first])
        assert not running[first].events("urls_differ")
    assert clone.nodes() == ["3001", "3002"]


@on_default_ports
def test_rungossip_runs_as_worker_when_daphne_has_same_port(clone):
    daphne, worker = clone.start(f"{DAPHNE} -p 3001"), clone.start(RUNGOSSIP)
    [line] = worker.events("running_as_worker")
    assert "--no-web" in line
    assert_reaches(peer := clone.peer_of(3001), 3001)
    daphne.stop()
    eventually(lambda: worker.events("node"))
    daphne = clone.start(f"{DAPHNE} -p 3001")
    assert_reaches(peer, 3001)
    worker.stop()
    assert_reaches(peer, 3001)
    assert not daphne.events("urls_differ") + worker.events("urls_differ")


@on_default_ports
@pytest.mark.parametrize("order", [(DAPHNE, WORKER), (WORKER, DAPHNE)])
def test_daphne_and_worker_with_different_public_urls_log_which_variables_to_set(clone, order):
    first, second = map(clone.start, order)
    [line] = second.events("urls_differ")
    second.stop()
    first.stop()
    advice = " ".join(re.findall(r'[A-Z_]+=[^\s"]+', line))
    worker, daphne = clone.start(f"{advice} {WORKER}"), clone.start(DAPHNE)
    assert not daphne.events("urls_differ")
    assert_reaches(peer := clone.peer_of(8000), 8000)
    worker.stop()
    assert_reaches(peer, 8000)


@on_default_ports
def test_process_refuses_to_share_data_directory_with_its_bootstrap_peer(clone):
    daphne = clone.start(DAPHNE)
    joining = "GOSSIP_BOOTSTRAP_PEERS=ws://localhost:{}/ws".format
    assert "another GOSSIP_DATA_DIR" in clone.run(f"{joining(8000)} {RUNGOSSIP}", status=1)
    daphne.stop()
    clone.start(f"{joining(8000)} {RUNGOSSIP}")
    assert "another GOSSIP_DATA_DIR" in clone.run(DAPHNE, status=1)
    [line] = clone.start(f"{joining(3001)} {DAPHNE}").events("other_data_dir")
    assert re.search("data/8000.*data/3001", line)
    assert_reaches(Client(3001), 8000)


@on_default_ports
def test_daphne_warns_when_explicit_port_changes_data_directory(clone):
    clone.start(DAPHNE).stop()
    [line] = clone.start(f"{DAPHNE} -p 8000").events("other_data_dir")
    assert re.search("data/8000.*data/3001", line)


@on_default_ports
def test_daphne_warns_when_own_public_url_differs_from_worker_url(clone):
    clone.start(RUNGOSSIP)
    given = "GOSSIP_PUBLIC_URL=ws://127.0.0.2:8000/ws"
    [line] = clone.start(f"{given} {DAPHNE} -b 127.0.0.2").events("urls_differ")
    assert given in line


def test_a_second_server_on_the_port_of_rungossip_is_refused(clone):
    port = free_port()
    clone.start(f"PORT={port} {RUNGOSSIP}")
    assert "`rungossip --no-web`" in clone.run(f"{DAPHNE} -p {port}", status=1)
    assert "is in use" in clone.run(f"PORT={port} {RUNGOSSIP}", status=1)


@pytest.mark.parametrize("first", [DAPHNE + " -p {}", "PORT={} " + RUNGOSSIP, None])
def test_public_url_with_different_port_gives_advice_to_set_port(clone, first):
    port, other = free_port(), free_port()
    second = f"PORT={port} GOSSIP_PUBLIC_URL=ws://localhost:{other}/ws {RUNGOSSIP}"
    if first:
        assert not clone.start(first.format(port)).events("port_differs")
        said = clone.run(f"GOSSIP_BOOTSTRAP_PEERS=ws://localhost:{port}/ws {second}", status=1)
    else:
        [said] = clone.start(second).events("port_differs")
    assert f"Set PORT={other}" in said


def test_rungossip_becomes_standby_for_daphne_behind_local_proxy(clone):
    port, url = free_port(), f"GOSSIP_PUBLIC_URL=ws://localhost:{free_port()}/ws"
    clone.start(f"{url} {DAPHNE} -p {port}")
    assert clone.start(f"{url} PORT={port} {RUNGOSSIP}").events("standing_by")


@pytest.mark.parametrize("server", [DAPHNE + " -p {}", "PORT={} " + RUNGOSSIP])
def test_node_warns_about_dotenv_variables_missing_from_environment(clone, server):
    (clone.directory / ".env").write_text("GOSSIP_API_TOKENS=a-secret\nGOSSIP_FANOUT=4\n")
    [line] = clone.start(f"GOSSIP_FANOUT=4 {server.format(free_port())}").events("dotenv_ignored")
    assert "ignores GOSSIP_API_TOKENS in that file" in line
    assert "set -a; . ./.env; set +a" in line
    assert "a-secret" not in line


def test_runserver_logs_warning_about_port_in_dotenv(clone):
    (clone.directory / ".env").write_text("PORT=3005\n")
    [line] = clone.start(f"{RUNSERVER} --noreload {free_port()}").events("other_data_dir")
    assert re.search("data/3001.*PORT=3005.*data/3005", line)


def test_web_process_with_redis_and_no_worker_suggests_rungossip(clone, server):
    port = free_port()
    web = clone.start(f"GOSSIP_REDIS_URL={server.url} {DAPHNE} -p {port}")
    refused = Client(port).post("colour", "blue")
    assert refused.status == 503
    advice = (
        "busy or loading its keys. If it isn't running, start `python manage.py rungossip --no-web`"
    )
    assert advice in refused.json["message"]
    assert advice in web.events("worker_missing")[0]


def test_superuser_can_log_in_to_admin_under_runserver_on_custom_port(clone):
    assert "`manage.py migrate`" in clone.run("python manage.py createsuperuser", status=1)
    clone.make_user()
    port = free_port()
    clone.start(f"{RUNSERVER} 127.0.0.1:{port}")
    Client(port).set("colour", "blue")
    assert "colour" in clone.admin(port, "Entries")[0]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (f"{RUNSERVER} nowhere", "not a valid port number"),
        (f"{RUNSERVER} 70000", "65535"),
        (f"PORT=3002 {RUNSERVER} 3003", "PORT=3002 is set, but"),
    ],
)
def test_runserver_rejects_invalid_address_with_one_line_error(clone, line, reason):
    [error] = clone.run(line, status=1).splitlines()
    assert reason in error
    assert not clone.nodes()


def test_pytest_without_dev_requirements_prints_install_command():
    program = "import sys, pytest; sys.modules['django'] = None; pytest.main(['--collect-only'])"
    ended = run_python("-c", program, status=None)
    [line] = (ended.stdout + ended.stderr).splitlines()
    assert ended.returncode == 1
    assert "pip install -r requirements-dev.txt" in line


def test_pytest_runs_quick_tests_by_default_and_all_tests_of_named_file():
    def collected(*words, without=()):
        options = "--collect-only", "-q", "--assert=plain", "-p", "no:schemathesis"
        program = (
            f"import sys, pytest; sys.modules.update(dict.fromkeys({without}));"
            f"sys.exit(pytest.main([*{options}, *{words}]))"
        )
        return run_python("-c", program).stdout

    marked = collected("-m", "quick and not slow and not full")
    plain, quick = (re.findall(".*::.*", it) for it in (collected(), marked))
    assert len(plain) == len(quick) > 1_000
    file = "tests/gossip/stores/test_migrating_killed.py"
    assert "postgres" in collected(file, without=("playwright", "schemathesis"))


def test_manage_py_test_points_to_pytest(clone):
    assert "`pytest`" in clone.run("python manage.py test")


def test_manage_py_without_the_requirements_says_how_to_install_them():
    # With -S, Python finds no installed package.
    ended = run_python("-S", ROOT / "manage.py", "--help", status=1)
    (line,) = ended.stderr.splitlines()
    assert line.startswith("No module named 'django'.")
    assert "pip install -r requirements.txt" in line


def test_second_runserver_fails_with_advice_to_set_port(clone):
    first, second = free_port(), free_port()
    clone.start(f"{RUNSERVER} {first}")
    refusal = clone.run(f"{RUNSERVER} {second}", status=1)
    assert "A second node needs a free PORT and another GOSSIP_DATA_DIR" in refusal
    clone.start(f"PORT={second} {RUNSERVER} {second}")
    assert Client(first).node_id() != Client(second).node_id()
