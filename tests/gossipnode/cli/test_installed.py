"""The installed command: who sends root's token, where it goes, and what other users are told."""

import os
import pwd
import shlex
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from gossip.utils.socket_owner import can_identify_users
from gossipnode.cli import connection, installed, main
from gossipnode.cli.exit_codes import Failure
from gossipnode.client import proxies
from gossipnode.installer import node_env
from tests.support.child_process import run_command
from tests.support.network.ports import free_port

pytestmark = pytest.mark.skipif(not can_identify_users(), reason="NOT TESTED: needs sock_diag")

TOKEN = "the-token-of-root"
ME = pwd.getpwuid(os.geteuid()).pw_name


class Recorder(BaseHTTPRequestHandler):
    """Refuses every request as a node with tokens does, and records the credentials."""

    def refuse(self):
        self.server.credentials.append(self.headers["Authorization"])
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        body = b'{"success":false,"message":"No token","reason":"unauthenticated"}'
        self.send_response(401)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = refuse  # noqa: N815

    def log_message(self, *_):
        pass


@pytest.fixture
def server(tmp_path, monkeypatch):
    """A recording server, to which both node.env and the client's default URL lead."""
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.credentials, server.url = [], f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        settings = tmp_path / "node.env"
        settings.write_text(f"PORT={server.server_port}\nGOSSIP_API_TOKENS='{TOKEN},another-one'\n")
        monkeypatch.setattr(node_env, "SETTINGS", settings)
        monkeypatch.setattr(connection, "IS_INSTALLED", True)
        monkeypatch.setattr(installed, "USER", ME)
        monkeypatch.setattr("gossipnode.client.address.DEFAULT", server.url)
        monkeypatch.setattr("gc.set_threshold", lambda _: None)
        monkeypatch.setattr(os, "environ", {})
        monkeypatch.chdir(tmp_path)
        yield server
        server.shutdown()


def failure(line):
    with pytest.raises(Failure) as raised:
        main._dispatch(shlex.split(line))
    return str(raised.value)


@pytest.mark.parametrize("line", ["get a", "set a b", "members", "export -"])
def test_root_sends_first_token_without_exporting_it(server, line):
    assert "make -C /opt/gossipnode install" in failure(line)
    assert server.credentials == [f"Bearer {TOKEN}"]
    assert TOKEN not in str(os.environ)


@pytest.mark.parametrize(
    ("line", "variables"),
    [
        ("get a --url {url}", {}),
        ("--url {url} get a", {}),
        ("export - --url {url}", {}),
        ("get a", {"GOSSIP_URL": "{url}"}),
        ("get a", {"GOSSIP_TOKEN": ""}),
        ("get a --token ''", {}),
        ("--token '' get a", {}),
        ("--token '' export -", {}),
    ],
)
def test_url_or_empty_token_keeps_token_of_root_back(server, line, variables):
    os.environ.update({name: text.format(url=server.url) for name, text in variables.items()})
    assert "export GOSSIP_TOKEN=" in failure(line.format(url=server.url))
    assert server.credentials == [None]


def test_given_token_is_sent_instead_of_token_of_root(server):
    assert "No token" in failure("get a --token mine")
    assert server.credentials == ["Bearer mine"]


def test_command_in_checkout_ignores_installed_node(server, monkeypatch):
    monkeypatch.setattr(connection, "IS_INSTALLED", False)
    assert "No token" in failure("get a")
    assert server.credentials == [None]


def test_token_of_root_bypasses_proxy(server, monkeypatch):
    # The proxy would apply if HOST were the machine's own address.
    monkeypatch.setattr(proxies, "is_loopback", lambda _: False)
    monkeypatch.setattr(proxies, "getproxies", lambda: {"http": f"127.0.0.1:{free_port()}"})
    failure("get a")
    assert server.credentials == [f"Bearer {TOKEN}"]


def test_listener_of_other_user_receives_nothing(server, monkeypatch):
    other = next(user for user in pwd.getpwall() if user.pw_uid != os.geteuid())
    monkeypatch.setattr(installed, "USER", other.pw_name)
    monkeypatch.setattr("gossipnode.client.connections.Connections.sleep", lambda *_: None)
    assert f"the port belongs to the user {ME}" in failure("get a")
    assert server.credentials == []


def test_node_with_tls_is_refused_with_command_that_sets_token(server):
    with node_env.SETTINGS.open("a") as file:
        file.write("GOSSIP_TLS_CERT_FILE=/etc/node.pem\n")
    export = failure("get a").partition("run: ")[2]
    export = export.replace("/etc/gossipnode/node.env", str(node_env.SETTINGS))
    assert run_command(["/bin/sh", "-c", f"{export}; echo $GOSSIP_TOKEN"]).stdout == f"{TOKEN}\n"
    assert server.credentials == []


def test_refusal_names_invalid_line_of_settings(server):
    with node_env.SETTINGS.open("a") as file:
        file.write("GOSSIP_REGION=eu # rack 4\n")
    assert "Write line 3" in failure("get a")


@pytest.mark.parametrize(
    ("line", "options"),
    [
        ("get 'a b'", " --read='a b'"),
        ("list", " --read=''"),
        ("export - --prefix shop/", " --read=shop/"),
        ("delete shop/ --prefix", " --write=shop/"),
        ("send orders/new hello", " --send=orders/new"),
        ("tag role=web", " --tags=role"),
        ("tag role --delete", " --tags=role"),
        ("tag role", ""),
        ("members", ""),
    ],
)
def test_other_user_is_told_what_to_ask_root_for(server, line, options):
    node_env.SETTINGS.unlink()
    assert f"{options}`, and put" in (advice := failure(line))
    assert advice.partition("`gossipnode grant ")[2].partition("`")[0].endswith(ME + options)
    assert server.credentials == [None]


@pytest.mark.parametrize("line", ["forget node3", "import keys.json"])
def test_other_user_is_sent_to_root_if_no_scoped_token_suffices(server, tmp_path, line):
    node_env.SETTINGS.unlink()
    (tmp_path / "keys.json").write_text('{"a": 1}')
    assert failure(line).endswith("Run this command as root.")
