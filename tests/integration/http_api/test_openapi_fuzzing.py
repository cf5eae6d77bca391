"""Fuzzes a node with Schemathesis to check that its responses match the OpenAPI document."""

from collections.abc import Iterator
from typing import Any

import httpx2
import pytest
import schemathesis
from hypothesis import HealthCheck, Phase, settings
from schemathesis.checks import not_a_server_error
from schemathesis.config import SchemathesisConfig
from schemathesis.specs.openapi.checks import positive_data_acceptance

from gossip.api.batches import MAX_BATCH
from gossip.api.parsers import MAX_BODY
from gossip.api.schema import document
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

WITHOUT_END = "/gossip/events"
SETTINGS = {
    "default": {},
    "other answers": {
        "GOSSIP_API_TOKENS": "a-token-that-nobody-guesses",
        "GOSSIP_READ_ACCESS": "open",
        "GOSSIP_COMPAT_MISSING_200": "true",
    },
}


@pytest.fixture(scope="module", params=SETTINGS)
def node(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    directory = tmp_path_factory.mktemp("schema") / "node"
    with NodeProcess(free_port(), directory, settings=SETTINGS[request.param]) as node:
        yield node


def strict() -> dict[str, Any]:
    """Return the OpenAPI document, modified to forbid undocumented fields."""
    strict = document()
    _close(strict)
    return strict


def _close(part: object) -> None:
    if isinstance(part, dict):
        if isinstance(part.get("properties"), dict):
            part.setdefault("additionalProperties", False)
        for each in part.values():
            _close(each)
    elif isinstance(part, list):
        for each in part:
            _close(each)


def expecting_conditions() -> SchemathesisConfig:
    """Return a configuration that accepts 412 for valid requests and for invalid ETags."""
    config = SchemathesisConfig()
    checks = config.projects.default.checks
    for check in (checks.positive_data_acceptance, checks.negative_data_rejection):
        check.expected_statuses = [*check.expected_statuses, "412"]
    # A batch with too many keys is rejected with 413.
    checks.negative_data_rejection.expected_statuses.append("413")
    return config


schema = schemathesis.openapi.from_dict(strict(), config=expecting_conditions()).exclude(
    path=WITHOUT_END
)
# Skip the message endpoints. A listener's stream never ends, and a query can take minutes.
schema = schema.exclude(path=["/gossip/messages", "/gossip/messages/"])
# Skip the Prometheus targets. The fuzzer expects an error if it omits the required `format`
# parameter, but the node then returns the ordinary member list.
schema = schema.exclude(path="/gossip/peers/")


@schema.parametrize()
@settings(
    max_examples=25,
    derandomize=True,
    phases=(Phase.explicit, Phase.generate),
    suppress_health_check=list(HealthCheck),
)
def test_every_response_matches_openapi_document(
    case: schemathesis.Case[Any], node: NodeProcess
) -> None:
    # These endpoints may reject requests that match the schema. A schema can't express that the
    # keys of a batch must be distinct, which versions the node accepts, or how many more tags fit.
    # The kinds of history record aren't listed either, because each release adds more.
    inexact = {"/gossip/batch", "/gossip/history", "/gossip/tags/{name}"}
    excluded = [positive_data_acceptance] if case.path in inexact else []
    answer = case.call(base_url=f"http://localhost:{node.port}")
    if answer.status_code == 503 and "refused (copies)" in answer.text:
        # The request asked for several copies, which a single node can't provide.
        excluded += [not_a_server_error, positive_data_acceptance]
    case.validate_response(answer, excluded_checks=excluded)


@pytest.mark.parametrize(
    ("method", "path"),
    [
        (method, path)
        for path, described in document()["paths"].items()
        for method in ("get", "post", "put", "delete")
        if method in described
    ],
)
def test_every_endpoint_rejects_oversized_body_with_documented_413(
    node: NodeProcess, method: str, path: str
) -> None:
    most = (
        MAX_BATCH if path.removesuffix("/") in {"/gossip/batch", "/gossip/messages"} else MAX_BODY
    )
    target = path.format(key="k", id="n", name="t")
    answer = node.client.request(method.upper(), target, bytes(most + 1))
    assert answer.status == 413
    assert "413" in document()["paths"][path][method]["responses"]


def test_missing_key_response_matches_openapi_document(node: NodeProcess) -> None:
    answer = httpx2.get(f"http://localhost:{node.port}/gossip/data/never-written", trust_env=False)
    compatible = "GOSSIP_COMPAT_MISSING_200" in node.settings
    assert answer.status_code == (200 if compatible else 404)
    schema["/gossip/data/{key}"]["GET"].validate_response(answer)


@pytest.mark.parametrize(("more", "status"), [({}, 202), ({"to": "x"}, 404), ({"wait": 0.01}, 200)])
def test_send_message_responses_match_openapi_document(
    node: NodeProcess, more: dict[str, object], status: int
) -> None:
    answer = httpx2.post(
        f"http://localhost:{node.port}/gossip/messages",
        json={"topic": "news", "value": 1} | more,
        headers={"Authorization": f"Bearer {node.settings.get('GOSSIP_API_TOKENS')}"},
        trust_env=False,
    )
    assert answer.status_code == status
    if status != 200:
        schema["/gossip/messages"]["POST"].validate_response(answer)


def test_prometheus_targets_match_openapi_document(node: NodeProcess) -> None:
    url = f"http://localhost:{node.port}/gossip/peers/?format=prometheus"
    schema["/gossip/peers/"]["GET"].validate_response(httpx2.get(url, trust_env=False))


def test_event_stream_has_documented_content_type_and_rejects_unknown_types(
    node: NodeProcess,
) -> None:
    answer = node.client.request("HEAD", WITHOUT_END)
    assert answer.status == 200
    assert answer.headers["Content-Type"] == "text/event-stream"
    assert node.client.get(f"{WITHOUT_END}?types=nonsense").status == 400
