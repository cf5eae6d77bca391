"""Without credentials, real nodes trust only their own user and root."""

import json
import os
import resource
import socket
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from gossip.utils.socket_owner import can_identify_users
from tests.integration.cluster_keys import NOT_ADMITTED
from tests.support import system
from tests.support.child_process import BackgroundProcess, checkout_environment, run_command
from tests.support.clients.node_client import Client, Peer
from tests.support.clients.raw_sockets import get, listens, read_answer, request
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.nginx import nginx
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.skipif(not can_identify_users(), reason="NOT TESTED: needs sock_diag")

SERVERS = {
    "rungossip": "django rungossip",
    "daphne": "daphne -p {port} {app}",
    "uvicorn": "uvicorn --port {port} {app}",
    "gunicorn": "gunicorn -k asgi -b 127.0.0.1:{port} --no-control-socket {app}",
    "site with ASGI": "django runserver --noreload {port}",
    "site with WSGI": "django runserver --noreload --noasgi {port}",
}
DOORS = "/gossip/data", "/", "/metrics", "/v1/kv/banner"
OTHER = 54_321

WITH_OTHER_USERS = """
import runpy, sys
from gossip.utils import socket_owner

assert socket_owner.can_identify_users()
socket_owner._owner = lambda *ends: 54_321
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""
"""Runs a module to which every connection seems to be another user's. This doesn't need root."""

WITHOUT_NETLINK = """
import errno, runpy, socket, sys

def forbid(event, arguments):
    if event == "socket.__new__" and arguments[1] == socket.AF_NETLINK:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

sys.addaudithook(forbid)
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""
"""Runs a module with the error that systemd's `RestrictAddressFamilies` causes."""


@contextmanager
def serving(server, directory, python=(sys.executable, "-m"), **settings):
    """Run a server, and yield its process, its port and the path of the node's API."""
    port, is_site = free_port(), server.startswith("site")
    project = "tests.support.sites.asgi_site" if is_site else "gossipnode"
    env = checkout_environment(
        DJANGO_SETTINGS_MODULE=f"{project}.settings",
        WITH_NODE="1",
        HOST="127.0.0.1",
        PORT=str(port),
        GOSSIP_DATA_DIR=str(directory / "node"),
        **settings,
    )
    prefix = "/cluster" if is_site else ""
    command = [
        *python,
        *SERVERS[server].format(port=port, app="gossipnode.asgi:application").split(),
    ]
    with BackgroundProcess(command, env=env, cwd=directory) as process:
        eventually(lambda: listens(port) and Client(port).get(f"{prefix}/healthz").status == 200)
        yield process, port, prefix


def connected(port, user=-1):
    """Connect with a socket that belongs to `user`, which only root may choose."""
    sock = socket.socket()
    os.fchown(sock.fileno(), user, -1)
    sock.settimeout(DEADLINE)
    sock.connect(("127.0.0.1", port))
    return sock


def read(port, path, user=-1):
    with connected(port, user) as sock, sock.makefile("rb") as reading:
        sock.sendall(get(path.encode()))
        return read_answer(reading)


def can_join(port, user=-1):
    with connect(f"ws://localhost:{port}/ws", sock=connected(port, user), proxy=None) as connection:
        peer = Peer(connection, f"peer-{free_port()}")
        try:
            peer.join()
            return peer.receive()["type"] == "join"
        except ConnectionClosed as closed:
            code = closed.rcvd.code
    assert code == NOT_ADMITTED
    return False


def is_ready(port):
    return Client(port).get("/readyz").status == 200


@pytest.mark.quick
def test_every_door_refuses_other_user(tmp_path):
    python = sys.executable, "-c", WITH_OTHER_USERS
    with serving("rungossip", tmp_path, python) as (process, port, _):
        eventually(lambda: is_ready(port))
        assert [read(port, door).status for door in DOORS] == [403] * len(DOORS)
        assert request(port, "PUT", "/v1/kv/banner", body=b"1")[0] == 403
        assert read(port, "/gossip/health").status == 200
        refusal = json.loads(read(port, "/gossip/data").body)
        assert refusal["message"].endswith(f"runs as the user {OTHER}")
        assert "GOSSIP_API_TOKENS" in refusal["hint"]
        assert "GOSSIP_HTTP_ACCESS" not in refusal["hint"]
        assert not can_join(port)
        eventually(lambda: f"Rejected a peer that runs as the user {OTHER}" in process.text)
        assert process.text.count("the caller runs as") == 1


@pytest.mark.quick
def test_node_refuses_to_dial_other_user(tmp_path):
    python = sys.executable, "-c", WITH_OTHER_USERS
    with NodeProcess(free_port(), tmp_path / "peer") as peer:
        peers = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://127.0.0.1:{peer.port}/ws"}
        with serving("rungossip", tmp_path, python, **peers) as (process, port, _):
            eventually(lambda: f"it runs as the user {OTHER}" in process.text)
            assert "Give both nodes the same key" in process.text
            # Health reasons name peers, so another user sees only their kind.
            assert read(port, "/readyz").status == 503
            for probe in "/readyz", "/gossip/health":
                assert f":{peer.port}".encode() not in read(port, probe).body


@pytest.mark.quick
@pytest.mark.parametrize("server", ["daphne", "uvicorn", "site with WSGI"])
def test_server_looks_up_user(tmp_path, server):
    with serving(server, tmp_path, (sys.executable, "-c", WITH_OTHER_USERS)) as (_, port, prefix):
        assert f"the user {OTHER}".encode() in read(port, f"{prefix}/gossip/data").body


@pytest.mark.full
@pytest.mark.parametrize("server", SERVERS)
def test_server_refuses_other_user_and_serves_root(tmp_path, server):
    system.needs("root", os.geteuid() == 0)
    with serving(server, tmp_path) as (_, port, prefix):
        path = f"{prefix}/gossip/data"
        assert read(port, path).status != 403
        assert f"the user {OTHER}".encode() in read(port, path, OTHER).body
        if server != "site with WSGI":
            eventually(lambda: read(port, path).status == 200)
            assert (can_join(port), can_join(port, OTHER)) == (True, False)


@pytest.mark.full
@pytest.mark.parametrize(
    ("settings", "status"),
    [({"GOSSIP_HTTP_ACCESS": "local"}, 200), ({"GOSSIP_ADMISSION": "off"}, 403)],
)
def test_setting_admits_other_user(tmp_path, settings, status):
    system.needs("root", os.geteuid() == 0)
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        assert read(node.port, "/gossip/data", OTHER).status == status
        assert can_join(node.port, OTHER)


@pytest.mark.full
def test_visitors_of_nginx_without_forwarding_headers_are_refused(tmp_path):
    system.needs("root", os.geteuid() == 0)
    program = system.FETCHED / "new-nginx" / "sbin" / "nginx"
    system.needs("nginx 1.30 or later", program.exists())
    port = free_port()
    with NodeProcess(free_port(), tmp_path / "node") as node:
        location = f"location / {{ proxy_pass http://127.0.0.1:{node.port}; }}"
        bare = f"server {{ listen 127.0.0.1:{port}; {location} }}"
        with nginx([node.port], lambda _: bare, str(program)):
            for method in "GET", "DELETE":
                status, body = request(port, method, "/gossip/data/banner")
                assert (status, b"runs as the user nobody" in body) == (403, True)


@pytest.mark.full
@pytest.mark.parametrize(
    ("python", "warnings"),
    [
        (("unshare", "--user", "--map-root-user", sys.executable, "-m"), 0),
        (("unshare", "--user", "--map-user=1000", sys.executable, "-m"), 0),
        (("unshare", "--user", sys.executable, "-m"), 1),
        ((sys.executable, "-c", WITHOUT_NETLINK), 1),
    ],
    ids=["root in namespace", "user in namespace", "unmapped user", "netlink forbidden"],
)
def test_own_user_is_served_in_sandbox(tmp_path, python, warnings):
    probe = run_command([system.program("unshare"), "--user", "true"], status=None)
    system.needs("permission to create a user namespace", probe.returncode == 0)
    with serving("rungossip", tmp_path, python) as (process, port, _):
        eventually(lambda: is_ready(port))
        assert request(port, "PUT", "/v1/kv/banner", body=b"1")[0] == 200
        assert can_join(port)
        assert process.text.count("can't tell which user") == warnings


def test_node_without_free_descriptors_asks_its_own_user_to_retry(tmp_path):
    with NodeProcess(free_port(), tmp_path / "node") as node:
        client = HTTPConnection("127.0.0.1", node.port, timeout=DEADLINE)
        with closing(client):
            # A probe needs no lookup. Its response shows that the connection was accepted.
            client.request("GET", "/healthz")
            client.getresponse().read()
            limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
            client.request("GET", "/gossip/data")
            response = client.getresponse()
            resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)
            assert response.status == 503
            assert b"Too many open files" in response.read()
