"""Clients and nodes of the current code and of the last release agree on each exception."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, clean_environment, run_python
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from

pytestmark = pytest.mark.full

TOKEN = "a-token-of-the-test"
SETTINGS = {
    "GOSSIP_API_TOKENS": TOKEN,
    "GOSSIP_MAX_STATE_BYTES": "1048576",
    "GOSSIP_TAGS": "role=web",
    # The paused peer must stay a member while the write waits for its confirmation.
    "GOSSIP_SUSPICION_TIMEOUT": "60000",
}

EXPECTED = {
    "read of missing key": None,
    "delete of missing key": ("KeyMissing", "applied"),
    "conditional delete of missing key": ("KeyMissing", "none"),
    "failed condition": ("ConditionFailed", "none"),
    "failed condition in batch": ("ConditionFailed", "none"),
    "invalid ttl": ("BadRequest", "none"),
    "large value": ("BadRequest", "none"),
    "wrong token": ("Refused", "none"),
    "read at wrong path": ("UnexpectedAnswer", "none"),
    "batch at wrong path": ("Unsupported", "none"),
    "too many copies": ("Unavailable", "none"),
    "forget of unknown member": ("MemberMissing", "none"),
    "forget of running member": ("ConditionFailed", "none"),
    "unknown recipient": ("MemberMissing", "none"),
    "query to unknown recipient": ("MemberMissing", "none"),
    "removal of configured tag": ("ConditionFailed", "none"),
    "wait for missing key": ("WaitTimeout", "none"),
    "full quota": ("StateFull", "none"),
    "paused peer": ("Unconfirmed", "applied"),
}
"""The exception's class and `effect` for each mistake in `client_mistakes.py`."""


@pytest.fixture(scope="module")
def code(tmp_path_factory):
    """The directory of each release's source code."""
    released = checkout(tmp_path_factory.mktemp("released") / "code", NEWEST_RELEASE)
    return {"released": released, "current": ROOT}


@pytest.fixture(scope="module")
def clusters(tmp_path_factory, code):
    """A function that returns a running pair of nodes of a release."""
    started = {}
    with ExitStack() as stack:

        def cluster_of(release):
            if release not in started:
                directory = tmp_path_factory.mktemp("nodes")
                cluster = Cluster(directory, 2, settings=SETTINGS | with_key(directory))
                for client in cluster.clients:
                    client.token = TOKEN
                if release == "released":
                    for node in cluster:
                        run_from(node, code[release])
                stack.callback(cluster.kill)
                # Unlike `bring_up`, this allows enough time to compile a release's source code.
                cluster.revive()
                started[release] = cluster
            return started[release]

        yield cluster_of


def make_mistakes(client_code, cluster):
    """Return the class and `effect` of each of this client's errors."""
    node, peer = cluster
    program = Path(__file__).with_name("client_mistakes.py")
    env = clean_environment(PYTHONPATH=str(client_code))
    done = run_python(program, f"http://127.0.0.1:{node.port}", TOKEN, str(peer.pid), env=env)
    report = json.loads(done.stdout)
    assert Path(report["client"]).is_relative_to(client_code)
    return {name: error and tuple(error) for name, error in report["errors"].items()}


@pytest.mark.parametrize(
    ("client", "node"), [("current", "current"), ("current", "released"), ("released", "current")]
)
def test_client_raises_right_exception_and_effect_for_each_mistake(code, clusters, client, node):
    assert make_mistakes(code[client], clusters(node)) == EXPECTED
