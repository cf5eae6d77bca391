"""Tests that the examples in discovery.md and messages.md work in an authenticated cluster."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from gossipnode.client import Client
from tests.support.cli_process import COMMAND, Script, environment
from tests.support.cluster import Cluster
from tests.support.manual import commands, text_of
from tests.support.node_process import NodeProcess
from tests.support.shared_node import url
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PAGES = ("docs/clients/discovery.md", "docs/clients/messages.md")
TEXT = text_of(*PAGES)
PROGRAMS = dict(re.findall(r"^```python\n# (\S+)\n(.*?)^```$", TEXT, re.MULTILINE | re.DOTALL))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    directory = tmp_path_factory.mktemp("signers")
    keys = directory / "cluster.keys"
    keys.touch(0o600)
    keys.write_text(Script("", directory)("key").output)
    with Cluster(directory, 5, settings={"GOSSIP_CLUSTER_KEYS_FILE": str(keys)}) as nodes:
        yield nodes


def test_documented_commands_print_documented_output(cluster: Cluster, tmp_path: Path) -> None:
    installed = tmp_path / "gossipnode"
    installed.write_text(f'#!/bin/sh\nexec {shlex.join(COMMAND)} "$@"\n')
    installed.chmod(0o700)
    variables = environment(GOSSIP_URL=url(cluster.nodes[0]))
    variables["PATH"] = f"{tmp_path}:{variables['PATH']}"
    typed = commands(*PAGES)
    lines = [f"{each.text.replace('/tmp/', './')}\necho '<next>'" for each in typed]
    done = subprocess.run(
        ["bash", "-ec", "\n".join(["trap 'kill $(jobs -p) 2>&- || true' EXIT", *lines])],
        check=False,
        cwd=tmp_path,
        env=variables,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    for command, output in zip(typed, done.stdout.split("<next>")[:-1], strict=True):
        assert command.shows(output), f"{command}\n{output}"


@pytest.mark.parametrize("page", PAGES)
def test_python_example_prints_documented_output(cluster: Cluster, page: str) -> None:
    [program] = re.findall(r"^```python\n(from .*?)^```$", text_of(page), re.MULTILINE | re.DOTALL)
    [expected] = re.findall(r"print\(.*\)  # (.*)$", program, re.MULTILINE)
    variables = environment(GOSSIP_URL=url(cluster.nodes[1]))
    with subprocess.Popen(
        [sys.executable, "-u", "-c", program], env=variables, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        printed = process.stdout.readline().strip()
        process.kill()
    with Client(url(cluster.nodes[1])) as client:
        client.untag("shop")
    assert printed == expected


def test_signing_example_collects_three_signatures_despite_dead_and_faulty_signers(
    cluster: Cluster,
) -> None:
    honest = PROGRAMS["signer.py"]
    confused = honest.replace("message.value.encode()", "b'something else'")
    ids = [node.client.node_id() for node in cluster]
    with ExitStack() as stack:

        def start(node: NodeProcess, program: str, *arguments: str) -> "subprocess.Popen[str]":
            process = subprocess.Popen(
                [sys.executable, "-c", program, *arguments],
                env=environment(GOSSIP_URL=url(node)),
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        asker, dead = cluster.nodes[0], cluster.nodes[4]
        programs = (confused, honest, honest, honest, honest)
        signers = [start(*each) for each in zip(cluster, programs, strict=True)]
        client = stack.enter_context(Client(url(asker)))
        eventually(lambda: len(client.members(tag="signer")) == 5, within=30)
        keys = {each.node_id: each.tags["signer"] for each in client.members(tag="signer")}
        signers[4].kill()
        dead.kill()

        collect = start(asker, PROGRAMS["collect.py"], "block 17")
        output, errors = collect.communicate(timeout=30)
        assert collect.returncode == 0, errors
        signatures = dict(line.split() for line in output.splitlines())
        assert signatures.keys() == set(ids[1:4])
        for signer, signature in signatures.items():
            key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(keys[signer]))
            key.verify(bytes.fromhex(signature), b"block 17")

        # With only two honest signers left, the collector has to read the invalid signature, and
        # must ignore it.
        signers[3].kill()
        collect = start(asker, PROGRAMS["collect.py"].replace("wait=5", "wait=2"), "block 18")
        refusal = f"ignoring {ids[0]}\nonly 2 of 3 signatures\n"
        assert collect.communicate(timeout=30) == ("", refusal)
