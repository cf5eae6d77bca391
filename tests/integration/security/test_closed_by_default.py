"""Without credentials, real nodes serve only direct callers on their own machine."""

import json
import sys
from contextlib import contextmanager

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from tests.integration.cluster_keys import NOT_ADMITTED
from tests.support.child_process import BackgroundProcess, checkout_environment, run_command
from tests.support.clients.node_client import Client, Peer
from tests.support.clients.raw_sockets import ask, listens, opened
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.quick

TOKEN = "0123456789abcdef" * 2
SITE = "tests.support.sites.asgi_site.asgi:application"
SITE_SERVERS = {
    "daphne": f"daphne -p {{port}} {SITE}",
    "uvicorn": f"uvicorn --port {{port}} {SITE}",
    "gunicorn": f"gunicorn -b 127.0.0.1:{{port}} -k asgi {SITE}",
    "runserver": "django runserver --noreload {port}",
}
PROXIES = {
    "forwarding header": ("HTTP/1.1", "localhost", {"X-Forwarded-For": "192.0.2.7"}),
    "foreign host": ("HTTP/1.1", "192.0.2.1", {}),
    "HTTP/1.0": ("HTTP/1.0", "localhost", {}),
}
DIRECT = ("HTTP/1.1", "localhost", {})


def http_statuses(port, caller=DIRECT, prefix=""):
    """Return the statuses of a read, a write and the health probe."""
    version, host, more = caller
    headers = {"Host": host, "Content-Type": "application/json", "Content-Length": "1", **more}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    requests = "GET /gossip/data", "PUT /gossip/data/k", "GET /gossip/health"
    return [
        ask(port, f"{each.replace(' ', ' ' + prefix)} {version}\r\n{lines}\r\n1".encode()).status
        for each in requests
    ]


def can_join(port, caller=DIRECT):
    _, host, headers = caller
    options = {"additional_headers": headers, "open_timeout": DEADLINE, "proxy": None}
    with connect(f"ws://{host}:{port}/ws", sock=opened(port), **options) as connection:
        peer = Peer(connection, f"peer-{free_port()}")
        peer.join()
        try:
            return peer.receive()["type"] == "join"
        except ConnectionClosed:
            assert connection.close_code == NOT_ADMITTED
            return False


@contextmanager
def site(server, directory, **settings):
    port = free_port()
    env = checkout_environment(
        DJANGO_SETTINGS_MODULE="tests.support.sites.asgi_site.settings",
        WITH_NODE="1",
        PORT=str(port),
        **{"GOSSIP_DATA_DIR": str(directory / "node"), **settings},
    )
    command = [sys.executable, "-m", *SITE_SERVERS[server].format(port=port).split()]
    with BackgroundProcess(command, env=env, cwd=directory, warm=True) as process:
        yield process, port


@pytest.mark.parametrize("layout", ["rungossip", "Daphne with a worker"])
def test_default_node_serves_own_machine_but_no_proxy(tmp_path, layout):
    if layout == "rungossip":
        node = web = NodeProcess(free_port(), tmp_path / "node")
    else:
        node = ScaledNode(tmp_path / "node", web=1, workers=1)
        [web] = node.web
    with node:
        for name, proxy in PROXIES.items():
            assert http_statuses(web.port, proxy) == [403, 403, 200], name
            # A WebSocket can't use HTTP/1.0.
            assert name == "HTTP/1.0" or not can_join(web.port, proxy), name
        refusal = json.loads(ask(web.port, b"GET /gossip/data HTTP/1.0\r\n\r\n").body)
        assert "HTTP/1.1 or later" in refusal["message"]
        assert "GOSSIP_HTTP_ACCESS" not in refusal["hint"]
        assert http_statuses(web.port) == [200, 201, 200]
        assert can_join(web.port)


def test_tokens_close_reads_and_websocket_to_local_programs(tmp_path):
    with NodeProcess(free_port(), tmp_path / "node", settings={"GOSSIP_API_TOKENS": TOKEN}) as node:
        assert http_statuses(node.port) == [401, 401, 200]
        assert not can_join(node.port)
        holder = ("HTTP/1.0", "192.0.2.1", {"Authorization": f"Bearer {TOKEN}"})
        assert http_statuses(node.port, holder) == [200, 201, 200]


@pytest.mark.slow
def test_node_under_uvicorn_trusts_nobody_without_host(tmp_path):
    with NodeProcess(
        free_port(), tmp_path / "node", launch=Launch.UVICORN, settings={"HOST": ""}
    ) as node:
        assert http_statuses(node.port) == [403, 403, 200]
        assert not can_join(node.port)


@pytest.mark.parametrize(
    ("server", "settings", "trusts"),
    [
        ("daphne", {}, False),
        pytest.param("uvicorn", {"GOSSIP_HTTP_ACCESS": "local"}, False, marks=pytest.mark.slow),
        pytest.param("runserver", {}, True, marks=pytest.mark.slow),
    ],
)
def test_site_trusts_own_machine_only_in_development_server(tmp_path, server, settings, trusts):
    with site(server, tmp_path, **settings) as (_, port):
        eventually(lambda: listens(port) and Client(port).get("/cluster/readyz").status == 200)
        expected = [200, 201, 200] if trusts else [403, 403, 200]
        assert http_statuses(port, prefix="/cluster") == expected
        assert can_join(port) is trusts
        assert Client(port).get("/").body == b"home"


@pytest.mark.parametrize(
    "server",
    [
        "daphne",
        "uvicorn",
        *(pytest.param(each, marks=pytest.mark.slow) for each in ("gunicorn", "runserver")),
    ],
)
def test_site_that_would_be_cut_off_fails_startup_of_server(tmp_path, server):
    with site(server, tmp_path, GOSSIP_PUBLIC_URL="wss://web1.example/ws") as (process, _):
        assert process.wait() != 0
        assert "This node needs a cluster key" in process.text


@pytest.mark.slow
def test_every_process_refuses_to_start_until_remembered_member_is_forgotten(tmp_path):
    with ScaledNode(tmp_path / "node", web=1, workers=2) as node:
        [web], [worker, standby] = node.web, node.workers
        with NodeProcess(
            free_port(), tmp_path / "peer", settings={"GOSSIP_BOOTSTRAP_PEERS": node.url}
        ) as peer:
            peer_id = peer.client.node_id()
            # The member is saved no later than this write.
            web.client.set("k", 1)
        for process in web, standby:
            process.stop()
            process.settings["GOSSIP_API_TOKENS"] = TOKEN
            code, error = process.fail_to_start()
            assert code == 1
            assert f"it remembers the member {peer.url}, and it has tokens" in error

        with NodeProcess(
            free_port(), web.data_dir, launch=web.launch, settings=worker.settings
        ) as other:
            eventually(
                lambda: other.client.request("DELETE", f"/gossip/peers/{peer_id}").status == 200
            )
            other.client.set("k", 2)
        web.bring_up()


@pytest.mark.slow
def test_commands_in_refusal_make_node_start(tmp_path):
    node = NodeProcess(free_port(), tmp_path / "node", settings={"HOST": "0.0.0.0"})
    code, error = node.fail_to_start()
    assert code == 1
    typed = [line.replace("ADDRESS", "localhost") for line in error.splitlines() if line[:1] == " "]
    show = f"{sys.executable} -c 'import json, os; print(json.dumps(dict(os.environ)))'"
    shell = run_command(["bash", "-ec", "\n".join([*typed, show])], env={"HOME": str(tmp_path)})
    exported = json.loads(shell.stdout)
    assert exported["HOST"] == "0.0.0.0"
    # Stay on loopback here. The test of docs/two-machines.md uses these variables on a network.
    node.settings = {name: value for name, value in exported.items() if name.startswith("GOSSIP_")}
    with node:
        assert http_statuses(node.port) == [200, 201, 200]
        assert not can_join(node.port)
