"""A real node restricts its HTTP API to local clients, and reloads its tokens file."""

from pathlib import Path

import httpx2
import pytest

from tests.support.clients.api_tokens import table
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick


@pytest.mark.slow
def test_local_access_mode_blocks_proxied_requests_except_probes(tmp_path: Path) -> None:
    closed = ("/", "/admin/login/", "/static/gossip/icon.svg", "/metrics", "/gossip/data")
    settings = {"GOSSIP_HTTP_ACCESS": "local"}
    with (
        NodeProcess(free_port(), tmp_path / "node", settings=settings) as node,
        httpx2.Client(base_url=f"http://127.0.0.1:{node.port}", timeout=30) as client,
    ):
        assert {client.get(path).status_code for path in closed} == {200}
        client.headers["X-Forwarded-For"] = "192.0.2.7"
        assert {client.get(path).status_code for path in (*closed, "/unknown")} == {403}
        probes = ("/health", "/healthz", "/readyz/", "/ws")
        assert [client.get(path).status_code for path in probes] == [200, 200, 200, 426]


SHOP = table("shop", 'read = ["d/", "b/", "b/2"]\nwrite = ["f/"]\nlisten = ["sign"]')
OTHER = table("other", 'read = [""]')


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "tokens.toml").write_text(SHOP + OTHER)
    return tmp_path / "tokens.toml"


@pytest.mark.full
def test_node_and_web_process_reload_changed_tokens_file(tmp_path: Path, file: Path) -> None:
    copy = tmp_path / "copy.toml"
    copy.write_text("[shop]")
    named = {"GOSSIP_TOKENS_FILE": str(copy)}
    code, said = NodeProcess(free_port(), tmp_path / "none", settings=named).fail_to_start()
    assert code == 1
    assert "line 1" in said
    copy.write_text(SHOP)
    node = NodeProcess(free_port(), tmp_path / "node", settings={"GOSSIP_TOKENS_FILE": str(file)})
    scaled = ScaledNode(tmp_path / "scaled", web=1, workers=1)
    scaled.web[0].settings |= named

    def write(process: NodeProcess, key: str = "f/1") -> int:
        headers = {"Authorization": "Bearer shop", "Content-Type": "application/json"}
        return process.client.request("PUT", f"/gossip/data/{key}", b"1", **headers).status

    def troubled(process: NodeProcess) -> bool:
        return any(each.startswith("tokens-file") for each in process.client.health()["reasons"])

    def follows(process: NodeProcess, its: Path) -> None:
        assert (write(process), write(process, "a/1")) == (201, 403)
        its.write_text("[shop")
        eventually(lambda: troubled(process))
        assert write(process) == 201
        its.write_text("")
        eventually(lambda: write(process) == 401 and not troubled(process))

    with node, scaled:
        follows(scaled.web[0], copy)
        follows(node, file)
