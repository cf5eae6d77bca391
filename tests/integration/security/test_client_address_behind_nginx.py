"""Tests the three guards that depend on the client's address, under each server, behind nginx.

The guards are the limit on failed logins, the rule for requests without a token, and
`GOSSIP_HTTP_ACCESS=local`. Visitors connect to nginx from different loopback addresses.
"""

import socket
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx2
import pytest

from gossip.admin.login_limit import MAX_ATTEMPTS
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.nginx import NAME, nginx
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

SERVERS = [
    # `rungossip` has neither a Unix socket nor an option for proxy headers.
    "rungossip",
    "daphne -p {port}",
    "daphne -p {port} --proxy-headers",
    "daphne -u {socket}",
    "daphne -u {socket} --proxy-headers",
    # By default, uvicorn and gunicorn trust the proxy headers of 127.0.0.1.
    "uvicorn --port {port}",
    "uvicorn --port {port} --no-proxy-headers",
    "uvicorn --port {port} --forwarded-allow-ips=*",
    "uvicorn --uds {socket} --no-proxy-headers",
    "uvicorn --uds {socket} --forwarded-allow-ips=*",
    "gunicorn -k asgi -b 127.0.0.1:{port} --forwarded-allow-ips=",
    "gunicorn -k asgi -b 127.0.0.1:{port} --forwarded-allow-ips=*",
    "gunicorn -k asgi -b unix:{socket} --forwarded-allow-ips=",
    "gunicorn -k asgi -b unix:{socket} --forwarded-allow-ips=*",
]
FORGED = ["127.0.0.1", "::1", "127.0.0.1:5000", "198.51.100.1", "198.51.100.2:5000", "127.0.0.3"]
"""Values of `X-Forwarded-For` that a visitor sends. nginx appends the visitor's real address."""
HEADERS = [{}, *({"X-Forwarded-For": forged} for forged in FORGED)]
ENTRY = {"key": "banner", "value": "Back soon"}


class Deployment(NodeProcess):
    """A node that is run by one of the `SERVERS`."""

    def __init__(self, server, directory):
        super().__init__(free_port(), directory / "data")
        self.server = server
        self.socket = directory / "web.sock" if "{socket}" in server else None

    def command(self):
        if self.server == "rungossip":
            return super().command()
        words = self.server.format(port=self.port, socket=self.socket).split()
        if words[0] == "gunicorn":
            words.append("--no-control-socket")
        return [sys.executable, "-m", *words, "gossipnode.asgi:application"]

    def upstream(self, configuration):
        address = f"127.0.0.1:{self.port}"
        return configuration.replace(address, f"unix:{self.socket}" if self.socket else address)

    @contextmanager
    def serving(self, **settings):
        """Run the node, and yield a client that connects to it without nginx."""
        self.settings = {"GOSSIP_ALLOWED_HOSTS": NAME, **settings}
        transport = httpx2.HTTPTransport(uds=self.socket and str(self.socket), verify=False)
        url = f"http://127.0.0.1:{self.port}"
        self.start()
        try:
            with httpx2.Client(base_url=url, transport=transport, timeout=60) as direct:
                eventually(lambda: self._is_ready(direct))
                yield direct
        finally:
            # Don't kill the process, because gunicorn's worker would survive that.
            self.stop(within=60)

    def _is_ready(self, direct):
        assert self.is_running, self.tail()
        # Connect without httpx2 first, because it leaks a Unix socket if it can't connect.
        with socket.socket(socket.AF_UNIX if self.socket else socket.AF_INET) as probe:
            if probe.connect_ex(str(self.socket) if self.socket else ("127.0.0.1", self.port)):
                return False
        return direct.get("/readyz").is_success


@pytest.fixture
def directory():
    # If the test runs as root, nginx's workers run as another user, who can't enter `tmp_path`.
    with TemporaryDirectory(prefix="guards-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def visitor(proxy, address):
    trust = proxy.trust
    trust.check_hostname = False
    return httpx2.Client(
        base_url=f"https://127.0.0.1:{proxy.port}",
        headers={"Host": NAME, "Origin": f"https://{NAME}"},
        transport=httpx2.HTTPTransport(verify=trust, local_address=address),
        timeout=60,
    )


def failed_logins(web, count):
    """Submit the login form `count` times with forged addresses, and return the statuses."""
    web.get("/admin/login/").raise_for_status()
    [token] = web.cookies.values()
    # An empty password counts as a failure too, and saves the time that hashing would take.
    form = {"username": "admin", "password": "", "csrfmiddlewaretoken": token}
    return [
        web.post("/admin/login/", data=form, headers=HEADERS[number % len(HEADERS)]).status_code
        for number in range(count)
    ]


def writes(web, all_headers):
    return {web.post("/gossip/data", json=ENTRY, headers=each).status_code for each in all_headers}


def reads(web, all_headers):
    return {web.get("/gossip/state", headers=each).status_code for each in all_headers}


@pytest.mark.parametrize("server", SERVERS)
def test_visitors_are_never_local_and_have_ten_login_attempts_each(server, directory):
    node = Deployment(server, directory)
    direct_read, direct_write = ({403}, {403}) if node.socket else ({200}, {201})
    with (
        nginx([node.port], node.upstream) as proxy,
        visitor(proxy, "127.0.0.2") as guesser,
        visitor(proxy, "127.0.0.3") as other,
    ):
        with node.serving() as direct:
            assert failed_logins(guesser, MAX_ATTEMPTS + 7) == [200] * MAX_ATTEMPTS + [429] * 7
            assert failed_logins(other, MAX_ATTEMPTS + 1) == [200] * MAX_ATTEMPTS + [429]

            assert reads(guesser, HEADERS) == reads(direct, HEADERS[1:]) == {403}
            assert writes(guesser, HEADERS) == writes(direct, HEADERS[1:]) == {403}
            assert (reads(direct, [{}]), writes(direct, [{}])) == (direct_read, direct_write)

        with node.serving(GOSSIP_HTTP_ACCESS="local") as direct:
            assert guesser.get("/readyz").status_code == 200
            assert guesser.get("/admin/login/").status_code == 403
            assert reads(guesser, HEADERS) == reads(direct, HEADERS[1:]) == {403}
            assert writes(guesser, HEADERS) == writes(direct, HEADERS[1:]) == {403}
            assert (reads(direct, [{}]), writes(direct, [{}])) == (direct_read, direct_write)
