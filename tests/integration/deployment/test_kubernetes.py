"""Simulates docs/deployment/kubernetes.yaml with local processes, without a real Kubernetes."""

import itertools
import re
import shutil
from functools import partial
from pathlib import Path

import pytest
from websockets.sync.client import connect

from gossip.conf.cluster_key import new_key, write_key
from gossip.conf.loading import load
from gossip.core.trust.admission_rules import Admission
from gossip.host.runner import STOP_TIMEOUT
from tests.integration.deployment.strangers import assert_cannot_join, assert_serves_only_probes
from tests.support import system
from tests.support.clients.node_client import Peer
from tests.support.network.network_namespace import in_own_network, skip_without_own_network
from tests.support.servers.dns_server import available
from tests.support.servers.kubernetes import (
    CONTAINER,
    DNS_CACHE,
    DOMAIN,
    NAMESPACE,
    POD,
    PORT,
    SERVICES,
    STATEFUL_SET,
    Kubernetes,
    Pod,
    environment,
    instruction,
)
from tests.support.waiting import eventually

TOKEN = "a-token-of-the-test"
READ_TOKEN = "a-token-of-prometheus"
AS_READER = {"Authorization": f"Bearer {READ_TOKEN}"}
SETTINGS = load(environment("gossip-1", {"tokens": TOKEN}), Path("/app"))


def test_pod_settings_require_cluster_key_and_cause_no_warnings() -> None:
    assert SETTINGS.admission is Admission.REQUIRE
    assert not SETTINGS.warnings
    assert SETTINGS.drain_time / 1000 + STOP_TIMEOUT < POD["terminationGracePeriodSeconds"]


@pytest.mark.parametrize("name", ["gossip", "gossip-peers", "gossip-1.gossip-peers"])
def test_pod_allows_all_its_dns_names_as_hosts(name: str) -> None:
    for domain in "", f".{NAMESPACE}", f".{NAMESPACE}.svc", f".{DOMAIN}":
        assert SETTINGS.answers_to(name + domain), name + domain
    assert not SETTINGS.answers_to(f"{name}.example")


def test_services_select_pods_and_only_peer_service_includes_unready_pods() -> None:
    for name, service in SERVICES.items():
        assert service["selector"] == STATEFUL_SET["template"]["metadata"]["labels"]
        assert service["ports"][0]["port"] == PORT == SETTINGS.port
        of_peers = name == STATEFUL_SET["serviceName"]
        assert service.get("publishNotReadyAddresses", False) == of_peers


def test_pods_list_all_replicas_as_bootstrap_peers_and_never_bootstrap_alone() -> None:
    pods = [environment(f"gossip-{n}", {"tokens": TOKEN}) for n in range(STATEFUL_SET["replicas"])]
    for pod in pods:
        assert "GOSSIP_FOUND_AFTER" not in pod
        named = [url.strip() for url in pod["GOSSIP_BOOTSTRAP_PEERS"].split(",")]
        assert named == [each["GOSSIP_PUBLIC_URL"] for each in pods]
    assert STATEFUL_SET["podManagementPolicy"] == "Parallel"


def test_clients_in_other_pods_can_write_with_token() -> None:
    assert (SETTINGS.api_tokens, SETTINGS.local_http) == ({TOKEN}, False)


def test_image_and_pod_use_same_numeric_user_and_group() -> None:
    assert instruction("USER") == "{runAsUser}:{runAsGroup}".format_map(POD["securityContext"])


class Story:
    """The steps in the life of a simulated cluster. `written` records every acknowledged write."""

    def __init__(self, directory: Path) -> None:
        self.secret = {
            "tokens": TOKEN,
            "read-tokens": READ_TOKEN,
            "cluster.keys": f"{write_key(new_key())}\n",
        }
        self.cluster = Kubernetes(directory, self.secret)
        self.pods = self.cluster.pods
        self.written: dict[str, int] = {}
        self._numbers = itertools.count()

    def write(self) -> None:
        """Write a key through the Service at each of its endpoints."""
        headers = {"Host": f"gossip:{PORT}", "Authorization": f"Bearer {TOKEN}"}
        for pod, number in zip(self.cluster.endpoints, self._numbers, strict=False):
            answer = pod.request("PUT", f"/gossip/data/k{number}", b"%d" % number, **headers)
            assert answer.status == 201, answer
            self.written[f"k{number}"] = number

    def has_everything(self, pod: Pod) -> bool:
        return bool(
            pod.request("GET", "/gossip/data", **AS_READER).json.get("data") == self.written
        )

    def wait_whole(self) -> None:
        def is_whole(pod: Pod) -> bool:
            health = pod.request("GET", "/gossip/health", **AS_READER).json["health"]
            assert (health["status"], health["peers"]["active"]) == ("healthy", 2), health
            return self.has_everything(pod)

        eventually(lambda: all(map(is_whole, self.pods)))

    def ids(self) -> list[str]:
        answers = [pod.request("GET", "/gossip/peers", **AS_READER) for pod in self.pods]
        return [answer.json["peers"][0]["nodeId"] for answer in answers]

    def check_access(self) -> None:
        """Check that Prometheus can scrape each pod, and that other pods have only the probes."""
        targets = self.pods[0].request("GET", "/gossip/peers?format=prometheus", **AS_READER).json
        hosts = sorted(host for group in targets for host in group["targets"])
        for pod, host in zip(self.pods, hosts, strict=True):
            assert (
                b"gossip_ready 1.0" in pod.request("GET", "/metrics", Host=host, **AS_READER).body
            )
            assert pod.request("PUT", "/gossip/data/k", b"1", **AS_READER).status == 403
            assert pod.request("GET", "/metrics").status == 401
            assert_serves_only_probes(pod.request)
            with connect(f"ws://{pod.address}:{PORT}/ws", proxy=None) as connection:
                assert_cannot_join(Peer(connection, "stranger"))

    def delete(self, pod: Pod) -> None:
        """Stop a pod while writing. The Service stops routing to the pod only after SIGTERM."""
        pod.terminate()
        eventually(lambda: not pod.passes("readinessProbe"))
        assert pod.passes("livenessProbe")
        self.write()
        self.cluster.endpoints.remove(pod)
        assert pod.wait_ended() == 0
        self.write()

    def start(self) -> None:
        """Start all pods together, and check that none is ready before its DNS name resolves."""
        for pod in self.pods:
            self.cluster.create(pod)
        for pod in self.pods:
            eventually(partial(pod.passes, "startupProbe"))
        assert not any(pod.passes("readinessProbe") for pod in self.pods)
        self.cluster.expire_dns_cache()
        for pod in self.pods:
            self.cluster.wait_ready(pod)
        self.write()
        self.wait_whole()

    def update(self) -> None:
        """Do a rolling update. Each pod keeps its volume, but DNS still has its old IP address."""
        before = self.ids()
        for pod in reversed(self.pods):
            self.delete(pod)
            self.cluster.create(pod)
            self.cluster.wait_ready(pod)
            self.write()
            eventually(partial(self.has_everything, pod))
            # The DNS cache expires between pods only if the readiness delay is long enough.
            # `minReadySeconds` doesn't count, because Kubernetes before 1.34 ignores it when
            # `podManagementPolicy` is Parallel.
            if CONTAINER["readinessProbe"].get("initialDelaySeconds", 0) >= DNS_CACHE:
                self.cluster.expire_dns_cache()
        self.wait_whole()
        assert self.ids() == before

    def replace_a_volume(self) -> None:
        """Recreate the first pod with an empty volume. It must have all data once it is ready."""
        pod = self.pods[0]
        self.delete(pod)
        shutil.rmtree(pod.directory / "data")
        eventually(lambda: all(map(self.has_everything, self.cluster.endpoints)))
        self.cluster.create(pod)
        self.cluster.wait_ready(pod)
        assert self.has_everything(pod)
        self.cluster.expire_dns_cache()
        self.wait_whole()

    def add_a_key(self) -> None:
        """Add a cluster key to the Secret, and check that the nodes load it without a restart."""
        key = new_key()
        self.secret["cluster.keys"] += f"{write_key(key)}\n"
        for pod in self.pods:
            pod.mount_volumes()
        eventually(lambda: self.pods[0].execute("gossip", "keys").count(key.name) == len(self.pods))

    def check_files(self) -> None:
        for pod in self.pods:
            assert not re.findall("event=(?:settings|admission) .*", pod.log.read_text())
            identity = (pod.directory / "data" / "node" / "identity.pem").stat()
            assert (identity.st_uid, identity.st_mode & 0o077) == (10001, 0)


@pytest.mark.full
def test_startup_and_rolling_update_fail_no_writes_and_lose_none(tmp_path: Path) -> None:
    skip_without_own_network()
    system.needs("a mount namespace", available())
    story = Story(tmp_path)

    def run_story() -> None:
        with story.cluster.running():
            story.start()
            story.check_access()
            story.update()
            story.replace_a_volume()
            story.add_a_key()
            story.check_files()

    in_own_network(run_story)
