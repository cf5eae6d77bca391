"""Tests that the examples in discovery.md and messages.md work in an authenticated cluster."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from gossipnode.client import Client
from tests.support.child_process import Process, clean_environment, running_process
from tests.support.clients.cli_process import COMMAND, Script
from tests.support.docs.manual import code_blocks, commands, text_of
from tests.support.docs.manual_shell import ManualShell, run_python_example
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, eventually

pytestmark = [pytest.mark.quick, pytest.mark.full]

PAGES = ("docs/clients/discovery.md", "docs/clients/messages.md")
SIGNER = text_of("docs/clients/signatures/signer.py")
COLLECTOR = text_of("docs/clients/signatures/collect.py")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    directory = tmp_path_factory.mktemp("signers")
    keys = directory / "cluster.keys"
    keys.touch(0o600)
    keys.write_text(Script("", directory)("key").output)
    with Cluster(directory, 5, settings={"GOSSIP_CLUSTER_KEYS_FILE": str(keys)}) as nodes:
        yield nodes


def test_documented_commands_print_documented_output(cluster: Cluster, tmp_path: Path) -> None:
    with ManualShell(tmp_path, GOSSIP_URL=url(cluster.nodes[0])) as shell:
        shell.install("gossipnode", COMMAND)
        shell.replacements = {"/tmp/": "./"}
        for command in commands(*PAGES):
            shell.run(command)


@pytest.mark.parametrize("page", PAGES)
def test_python_examples_print_documented_output(cluster: Cluster, page: str) -> None:
    programs = code_blocks(text_of(page), "python", "from ")
    assert programs
    with Client(url(cluster.nodes[1])) as client:
        try:
            for program in programs:
                run_python_example(program, {"GOSSIP_URL": url(cluster.nodes[1])})
        finally:
            client.untag("shop")


def test_signing_example_collects_three_signatures_despite_dead_and_faulty_signers(
    cluster: Cluster,
) -> None:
    honest = SIGNER
    confused = honest.replace("message.value.encode()", "b'something else'")
    ids = [node.client.node_id() for node in cluster]
    with ExitStack() as stack:

        def start(node: NodeProcess, program: str, *arguments: str) -> Process:
            command = [sys.executable, "-c", program, *arguments]
            env = clean_environment(GOSSIP_URL=url(node))
            return stack.enter_context(running_process(command, env=env, stdout=PIPE, stderr=PIPE))

        asker, dead = cluster.nodes[0], cluster.nodes[4]
        programs = (confused, honest, honest, honest, honest)
        signers = [start(*each) for each in zip(cluster, programs, strict=True)]
        client = stack.enter_context(Client(url(asker)))
        eventually(lambda: len(client.members(tag="signer")) == 5)
        keys = {each.node_id: each.tags["signer"] for each in client.members(tag="signer")}
        signers[4].kill()
        dead.kill()

        collect = start(asker, COLLECTOR, "block 17")
        output, errors = collect.communicate(timeout=DEADLINE)
        assert collect.returncode == 0, errors
        signatures = dict(line.split() for line in output.splitlines())
        assert signatures.keys() == set(ids[1:4])
        for signer, signature in signatures.items():
            key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(keys[signer]))
            key.verify(bytes.fromhex(signature), b"block 17")

        # With only two honest signers left, the collector has to read the invalid signature, and
        # must ignore it.
        signers[3].kill()
        collect = start(asker, COLLECTOR.replace("wait=5", "wait=2"), "block 18")
        refusal = f"ignoring {ids[0]}\nonly 2 of 3 signatures\n"
        assert collect.communicate(timeout=DEADLINE) == ("", refusal)
