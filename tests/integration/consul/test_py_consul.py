"""Runs the py-consul client library against a real node."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from consul import Consul, ConsulException

from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.quick


@pytest.fixture
def consul(real: NodeProcess, monkeypatch: pytest.MonkeyPatch) -> Iterator[Consul]:
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.delenv("CONSUL_HTTP_TOKEN", raising=False)
    client = Consul(host="127.0.0.1", port=real.port)
    with client.http.session:
        yield client


@pytest.mark.slow
def test_kv_put_get_cas_list_and_delete_work(consul: Consul, real: NodeProcess) -> None:
    assert consul.kv.get("app/name")[1] is None
    assert consul.kv.put("app/name", "Zürich".encode(), cas=0)
    assert not consul.kv.put("app/name", "other", cas=0)
    assert real.client.read("app/name").json["data"] == "Zürich"
    version = real.client.set("app/db/pool", {"size": 3})
    _, pair = consul.kv.get("app/db/pool", consistency="consistent")
    assert (pair["Value"], pair["ModifyIndex"]) == (b'{"size":3}', version)
    assert consul.kv.get("app/", keys=True, separator="/")[1] == ["app/db/", "app/name"]
    assert not consul.kv.delete("app/db/pool", cas=version - 1)
    assert consul.kv.delete("app/db/pool", cas=version)
    assert [pair["Value"] for pair in consul.kv.get("app", recurse=True)[1]] == ["Zürich".encode()]
    assert consul.kv.delete("app/", recurse=True)
    assert real.client.data("app/") == {}


def test_blocking_query_returns_when_service_instance_is_added(
    consul: Consul, real: NodeProcess
) -> None:
    index, instances = consul.health.service("blog", passing=True)
    assert instances == []
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(consul.health.service, "blog", index=index, wait="20s", passing=True)
        real.client.request("PUT", "/gossip/tags/blog", b'"https://blog.example"')
        [instance] = waiting.result()[1]
    assert (instance["Service"]["Address"], instance["Service"]["Port"]) == ("blog.example", 443)
    assert consul.catalog.services()[1] == {"blog": [], "shop": ["v1"]}


def test_agent_catalog_and_leader_endpoints_report_local_node(
    consul: Consul, real: NodeProcess
) -> None:
    assert consul.agent.self()["Config"]["NodeName"] == "one"
    assert [member["Name"] for member in consul.agent.members()] == ["one"]
    assert [node["Node"] for node in consul.catalog.nodes()[1]] == ["one"]
    assert consul.status.leader().endswith(f":{real.port}")


def test_locks_and_registration_raise_unsupported_error(consul: Consul, real: NodeProcess) -> None:
    for call in (
        consul.session.create,
        lambda: consul.session.info("any"),
        lambda: consul.kv.put("lock", "mine", acquire="any"),
        lambda: consul.kv.put("lock", "mine", release="any"),
        lambda: consul.kv.put("lock", "mine", flags=1),
        lambda: consul.agent.service.register("web", port=80),
    ):
        with pytest.raises(ConsulException, match="does not support"):
            call()
    assert real.client.read("lock").status == 404
