"""Checks the rules for imports and I/O that the contracts in pyproject.toml can't express."""

import ast
import subprocess
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

from tests.support.child_process import run_python

ROOT = Path(__file__).parents[2]
MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for package in ("gossip", "gossipnode")
    for path in sorted((ROOT / package).rglob("*.py"))
}

THIRD_PARTY_OF_CORE = {"cryptography", "msgspec", "rfc8785", "sortedcontainers"}
IMPURE = {
    *("asyncio", "concurrent", "io", "logging", "multiprocessing", "os", "pathlib"),
    *("secrets", "selectors", "shutil", "signal", "socket", "ssl", "subprocess", "tempfile"),
    *("threading", "time"),
}
"""Standard library modules that the core must not use: they involve clocks, I/O or randomness."""
PURE_PART = {
    "datetime": {"UTC", "datetime", "fromtimestamp"},
    "random": {"Random"},
    "uuid": {"UUID"},
}
"""The only names that the core may use from these modules. Others use a clock or global state."""


@cache
def source(module: str) -> ast.Module:
    return ast.parse(MODULES[module].read_text())


def imports(tree: ast.AST) -> Iterator[str]:
    """Yield the full dotted name of each import, such as `gossip.core.machine.config.Config`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute"
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def import_graph() -> dict[str, set[str]]:
    """Map each of our modules to those of our modules that it imports."""
    graph = {}
    for module in MODULES:
        names = set(imports(source(module))) - {"gossip.__version__"}
        imported = {name if name in MODULES else name.rpartition(".")[0] for name in names}
        graph[module] = (imported & MODULES.keys()) - {module}
    return graph


def cycle(graph: Mapping[str, set[str]]) -> list[str]:
    """Return one cycle in the graph, or an empty list if there is none."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return error.args[1]
    return []


def impure(tree: ast.AST) -> list[str]:
    """Return all uses of I/O, clocks, global randomness and unapproved third-party packages."""
    found = []
    for name in imports(tree):
        top, _, rest = name.partition(".")
        foreign = top not in sys.stdlib_module_names | THIRD_PARTY_OF_CORE | {"gossip"}
        if foreign or top in IMPURE or (rest and rest not in PURE_PART.get(top, {rest})):
            found.append(name)
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            module, attribute = node.value.id, node.attr
            if attribute not in PURE_PART.get(module, {attribute}):
                found.append(f"{module}.{attribute}")
        elif isinstance(node, ast.Name) and node.id in {"open", "print", "input"}:
            found.append(node.id)
    return found


def test_modules_have_no_import_cycles() -> None:
    """Unlike the contract for siblings, this also finds a cycle through an `__init__.py`."""
    assert cycle(import_graph()) == []


@pytest.mark.parametrize("module", ["gossip", "gossipnode.client", "gossipnode.cli.main"])
def test_import_does_not_load_django(module: str) -> None:
    program = f"import sys; sys.modules['django'] = None; import {module}"
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)


@pytest.mark.parametrize("module", [name for name in MODULES if name.startswith("gossip.core")])
def test_core_uses_no_clock_global_randomness_or_io(module: str) -> None:
    assert impure(source(module)) == []


def test_only_client_identity_module_reads_client_address() -> None:
    names = {"REMOTE_ADDR", "x-forwarded-for", "X-Forwarded-For", "HTTP_X_FORWARDED_FOR"}
    readers = {
        module
        for module in MODULES
        for node in ast.walk(source(module))
        if isinstance(node, ast.Constant) and node.value in names
    }
    assert readers == {"gossip.utils.client_identity"}


def test_import_checkers_detect_violations_without_false_positives() -> None:
    assert set(cycle({"a": {"b"}, "b": {"c"}, "c": {"a"}, "d": {"a"}})) == {"a", "b", "c"}
    program = """
import random, time
from random import Random, choice
def allowed(rng: random.Random): return rng.random()
def forbidden(): return random.random(), open("x")
"""
    assert sorted(impure(ast.parse(program))) == ["open", "random.choice", "random.random", "time"]


def test_import_contract_allows_only_listed_packages() -> None:
    allowed = [
        "gossip.sim.host -> gossip.core.node",
        "gossip.sim.host -> gossip.sim.disk",
        "gossip.core.node -> gossip.version",
        "gossipnode.urls -> gossip.services",
    ]
    forbidden = [
        "gossip.core.node -> gossip.utils.asgi",
        "gossip.sim.host -> gossip.stores",
        "gossip.sim.host -> gossipnode",
        "gossipnode.client.watch -> gossip.core.errors",
    ]
    # Use a new process, because import-linter can't create a contract once Twisted is loaded.
    program = """
import sys
from grimp import ImportGraph
from devtools.import_contract import MayImport
graph = ImportGraph()
for importer, _, imported in map(str.split, sys.argv[1:]):
    graph.add_import(importer=importer, imported=imported)
contract = MayImport("test", {}, {"rows": ["sim: core", "gossipnode.client: utils"]})
print(*contract.check(graph, verbose=False).metadata["imports"], sep="\\n")
"""
    done = run_python("-c", program, *allowed, *forbidden, cwd=ROOT)
    assert done.stdout.splitlines() == forbidden


def test_core_has_no_lazy_imports() -> None:
    """A lazy import opens files while the core handles an event, and a failure stops the node."""
    files = (ROOT / "gossip" / "core").rglob("*.py")
    assert [file.name for file in files if "\nlazy " in file.read_text()] == []
