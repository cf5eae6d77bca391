"""Checks the import rules in the source code: a layer may import only from layers below it.

A `lazy import` counts like any other, because it delays a dependency and doesn't remove it. So does
an import in a function or in a `TYPE_CHECKING` block.
"""

import ast
import subprocess
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for package in ("gossip", "gossipnode")
    for path in sorted((ROOT / package).rglob("*.py"))
}

MAY_IMPORT: dict[str, set[str]] = {
    "version": set(),
    "core": set(),
    "utils": set(),
    "columns": set(),
    "migrations": set(),
    "models": {"columns"},
    "sim": {"core"},
    "formats": {"core"},
    "runtime": {"core", "utils"},
    # `conf` imports `stores` for the data directory's file names and the SQLite connection class.
    "conf": {"core", "stores", "utils"},
    "stores": {"columns", "core", "formats", "models", "runtime", "utils"},
    "transport": {"conf", "core", "runtime", "utils"},
    "consumers": {"conf", "core", "runtime", "utils"},
    "routing": {"consumers", "runtime", "utils"},
    "rpc": {"conf", "consumers", "core", "runtime", "stores", "transport", "utils"},
    "services": {"core", "runtime", "utils"},
    "cache": {"core", "services"},
    "constance": {"cache", "services", "utils"},
    "layer": {"core", "rpc", "services", "utils"},
    "background": {"core", "runtime", "utils"},
    "signals": {"background", "core", "services"},
    "testing": {"core", "runtime", "services", "signals", "utils"},
    "testing_plugin": {"testing", "utils"},
    "api": {"conf", "core", "formats", "services", "utils"},
    "templatetags": {"core", "services", "utils"},
    "dashboard": {"api", "core", "services", "templatetags", "utils"},
    "admin": {"api", "columns", "core", "dashboard", "models", "services", "stores", "utils"},
    "transfer": {"conf", "core", "formats", "stores", "utils"},
    "consul": {"api", "conf", "formats", "services"},
    "urls": {"api", "consul", "dashboard"},
    # The composition root (`host`), which assembles a node, and the layers that start it.
    "host": {
        *("admin", "background", "conf", "core", "routing", "rpc", "runtime", "stores"),
        *("layer", "signals", "templatetags", "testing", "transport", "utils"),
    },
    "project": {"admin", "api", "core", "host", "routing", "runtime", "utils"},
    "checks": {"cache", "conf", "host", "stores", "utils"},
    "apps": {"checks", "host", "runtime", "utils"},
    "management": {
        *("api", "conf", "core", "formats", "host", "runtime", "services", "sim", "stores"),
        *("transfer", "utils"),
    },
    "scaled": {"host"},
    "gossip": {"host", "utils"},
    "client": {"utils"},
    "installer": {"conf", "core", "host", "transport", "utils"},
    "cli": {"client", "conf", "core", "formats", "installer", "management", "transfer", "utils"},
}
"""Maps each layer to the layers that it may import.

The layers are the top-level modules and packages of `gossip`, `gossip/__init__.py` itself, and the
`client`, `cli` and `installer` packages of `gossipnode`.
"""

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


def layer(name: str) -> str:
    """Return the layer of a module or of a name in it. The standalone project is `gossipnode`."""
    package, top, *_ = *name.split("."), ""
    if package == "gossipnode":
        return top if top in {"cli", "client", "installer"} else package
    # The file formats are a lower layer than the rest of `transfer`, because `stores` uses them.
    return "formats" if name.startswith("gossip.formats") else top or package


def imports(tree: ast.AST) -> Iterator[str]:
    """Yield the full dotted name of each import, such as `gossip.core.machine.config.Config`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute"
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def upward(tree: ast.AST, importer: str) -> list[str]:
    """Return the imports that `MAY_IMPORT` doesn't allow for the layer `importer`."""
    allowed = MAY_IMPORT[importer] | {importer, "gossip", "version", "__version__"}
    own = (name for name in imports(tree) if name.partition(".")[0] in MODULES)
    return [name for name in own if layer(name) not in allowed]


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


@pytest.mark.parametrize("module", [name for name in MODULES if layer(name) != "gossipnode"])
def test_each_layer_imports_only_from_lower_layers(module: str) -> None:
    assert upward(source(module), layer(module)) == []


def test_modules_have_no_import_cycles() -> None:
    assert cycle(import_graph()) == []


def test_allowed_layer_dependencies_have_no_cycles() -> None:
    assert cycle(MAY_IMPORT) == []


def test_client_does_not_depend_on_django() -> None:
    graph = import_graph()
    used = [module for module in MODULES if layer(module) == "client"]
    for module in used:
        used.extend(graph[module].difference(used))
    packages = {name.partition(".")[0] for module in used for name in imports(source(module))}
    assert "django" not in packages


@pytest.mark.parametrize("module", ["gossip", "gossipnode.client", "gossipnode.cli.main"])
def test_import_does_not_load_django(module: str) -> None:
    program = f"import sys; sys.modules['django'] = None; import {module}"
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)


@pytest.mark.parametrize("module", [name for name in MODULES if layer(name) == "core"])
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
    for statement in ("from", "lazy from", "def late(): from"):
        tree = ast.parse(f"import gossip.core, json\n{statement} gossip.stores import journal")
        assert upward(tree, "api") == ["gossip.stores.journal"]
    assert upward(ast.parse("import gossipnode.settings"), "cli") == ["gossipnode.settings"]
    assert set(cycle({"a": {"b"}, "b": {"c"}, "c": {"a"}, "d": {"a"}})) == {"a", "b", "c"}
    program = """
import random, time
from random import Random, choice
def allowed(rng: random.Random): return rng.random()
def forbidden(): return random.random(), open("x")
"""
    assert sorted(impure(ast.parse(program))) == ["open", "random.choice", "random.random", "time"]


def test_core_has_no_lazy_imports() -> None:
    """A lazy import opens files while the core handles an event, and a failure stops the node."""
    files = (ROOT / "gossip" / "core").rglob("*.py")
    assert [file.name for file in files if "\nlazy " in file.read_text()] == []
