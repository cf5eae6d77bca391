"""Runs the examples in `docs/clients/nodejs.md` with real npm packages and real nodes."""

import re
from pathlib import Path

import pytest

from gossipnode.client import Client
from tests.support.child_process import (
    BackgroundProcess,
    clean_environment,
    run_command,
    run_python,
)
from tests.support.docs.manual import code_blocks, text_of
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PAGE = text_of("docs/clients/nodejs.md")
CLIENT = text_of("docs/clients/client.ts")
TOKEN = "a-token-that-nobody-guesses"
MISTAKES = """
// @ts-expect-error: a delete has no value
export const deleted = (event: Changes["data_deleted"]) => event.value;
// @ts-expect-error: a misspelt field
members.data?.peers[0].nodeID;
type Heard = components["schemas"]["MessageEvents"];
export const left = (hello: Heard["hello"], query: Heard["message"]): number =>
  (query.deadline ?? Infinity) - hello.now;
export const sent: number | undefined = send.data?.sent;
"""
"""TypeScript that checks the generated types.

If the types were `any`, the expected errors wouldn't occur, and compilation would fail.
"""


def code(language: str, url: str = "http://localhost:3001") -> str:
    [block] = code_blocks(PAGE, language)
    return block.replace("http://localhost:3001", url)


def run(directory: Path, name: str, *arguments: str) -> str:
    env = clean_environment(npm_config_cache=str(directory / "cache"))
    return run_command([program(name), *arguments], cwd=directory, env=env, timeout=300).stdout


def install(directory: Path, first: str) -> None:
    """Run the page's `npm install` command whose first package is `first`."""
    [packages] = re.findall(rf"^npm install ({first}.*)$", PAGE, re.MULTILINE)
    (directory / "package.json").write_text('{"type": "module"}')
    run(directory, "npm", "install", "--no-audit", "--ignore-scripts", *packages.split())


def test_fetch_example_prints_documented_output(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node") as node:
        example = code("javascript", f"http://127.0.0.1:{node.port}")
        (tmp_path / "keys.mjs").write_text(example)
        assert example.endswith("// " + run(tmp_path, "node", "keys.mjs"))


def test_example_service_tracks_prices_and_answers_queries_after_node_restart(
    tmp_path: Path,
) -> None:
    install(tmp_path, "eventsource")
    (tmp_path / "service.mjs").write_text(text_of("docs/clients/service.mjs"))
    (tokens := tmp_path / "tokens.toml").touch(0o600)
    settings = {"GOSSIP_API_TOKENS": TOKEN, "GOSSIP_TOKENS_FILE": str(tokens)}
    [grant] = re.findall(r"`gossipnode (grant .*?)`", text_of("docs/clients/nodejs.md"))
    environment = settings | {"GOSSIP_DATA_DIR": str(tmp_path / "unused")}
    granted = run_python("manage.py", "gossip", *grant.split(), env=environment).stdout.strip()
    cluster = Cluster(tmp_path, 2, settings=settings | with_key(tmp_path))
    for client in cluster.clients:
        client.token = TOKEN
    with cluster:
        own, other = cluster.nodes
        variables = {"GOSSIP_URL": f"http://127.0.0.1:{own.port}", "GOSSIP_TOKEN": granted}
        with Client(f"http://127.0.0.1:{other.port}", token=TOKEN) as asker:

            def serves(**prices: object) -> bool:
                assert len(asker.members(tag="role=pricing")) == 1
                for name, price in prices.items():
                    with asker.ask("price", name, wait=1) as replies:
                        assert next(([reply.value] for reply in replies), []) == [price]
                return True

            asker.set("prices/tea", 3)
            asker.set("prices/milk", 1)
            command = [program("node"), "service.mjs"]
            with BackgroundProcess(command, cwd=tmp_path, env=clean_environment(**variables)):
                eventually(lambda: serves(tea=3, milk=1))
                asker.set("prices/tea", 4)
                eventually(lambda: serves(tea=4))
                own.stop()
                asker.delete("prices/milk")
                asker.set("prices/coffee", 5)
                cluster.revive()
                eventually(lambda: serves(tea=4, milk=None, coffee=5))


def test_generated_typescript_client_compiles_without_casts_and_runs(tmp_path: Path) -> None:
    install(tmp_path, "openapi-fetch")
    with NodeProcess(
        free_port(), tmp_path / "node", settings={"GOSSIP_TAGS": "role=pricing"}
    ) as node:
        url = f"http://127.0.0.1:{node.port}"
        node.client.set("prices/tea", 3)
        generate, compile_client = re.findall(r"\bnpx (.*)", PAGE + CLIENT)
        run(tmp_path, "npx", *generate.replace("http://localhost:3001", url).split())
        (tmp_path / "client.ts").write_text(CLIENT.replace("http://localhost:3001", url) + MISTAKES)
        run(tmp_path, "npx", *compile_client.split())
        assert run(tmp_path, "node", "client.js") == "3 [ 'pricing' ] 1\n"
