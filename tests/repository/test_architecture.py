"""Checks the import rules in the source code: a layer may import only from layers below it."""

import ast
import sys
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
MODULES = sorted((ROOT / "gossip").rglob("*.py"))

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
}
"""Maps each layer (a top-level module or package of `gossip`) to the layers that it may import."""

OF_THE_NODE: dict[str, set[str]] = {
    "client": {"gossip.__version__", "gossip.utils.loopback", "gossip.utils.redaction", "httpx2"},
    "cli": {
        *("gossip.__version__", "gossip.utils.escaping", "gossip.management.running"),
        "gossip.utils.prefixes",
        # Only `health` loads this, and only on a terminal.
        "gossip.utils.health_advice",
        # Only the commands that don't work on Windows load this.
        "gossip.utils.posix",
        # Only `import` and `export` load these.
        *("gossip.conf.dotenv", "gossip.core", "gossip.transfer"),
        "gossipnode.client",
        *("django.core.management", "rich", "typer"),
    },
}
"""What each package of `gossipnode` may import, in addition to itself and the standard library."""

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


def layer(path: Path) -> str:
    return layer_of(".".join(path.relative_to(ROOT).with_suffix("").parts))


def layer_of(name: str) -> str:
    # The file formats are a lower layer than the rest of `transfer`, because `stores` uses them.
    return "formats" if name.startswith("gossip.transfer.formats") else name.split(".")[1]


def imports(tree: ast.AST) -> Iterator[str]:
    """Yield the full dotted name of each import, such as `gossip.core.config.Config`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute"
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def upward(tree: ast.AST, importer: str) -> list[str]:
    """Return the imports that `MAY_IMPORT` doesn't allow for the layer `importer`."""
    allowed = MAY_IMPORT[importer] | {importer, "version", "__version__"}
    own = (name for name in imports(tree) if name.startswith(("gossip.", "gossipnode")))
    return [name for name in own if name.startswith("gossipnode") or layer_of(name) not in allowed]


def foreign(tree: ast.AST, package: str) -> list[str]:
    """Return the imports that `OF_THE_NODE` doesn't allow for this package of `gossipnode`."""
    allowed = tuple(OF_THE_NODE[package] | {f"gossipnode.{package}"})
    return [
        name
        for name in imports(tree)
        if name.partition(".")[0] not in sys.stdlib_module_names
        and not f"{name}.".startswith(tuple(f"{each}." for each in allowed))
    ]


def import_graph() -> dict[str, set[str]]:
    """Map each of our modules to those of our modules that it imports, even inside functions."""
    paths = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for path in (*MODULES, *(ROOT / "gossipnode").rglob("*.py"))
    }
    graph = {}
    for module, path in paths.items():
        names = imports(ast.parse(path.read_text()))
        imported = {name if name in paths else name.rpartition(".")[0] for name in names}
        graph[module] = (imported & paths.keys()) - {module}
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


@pytest.mark.parametrize("path", MODULES, ids=lambda path: str(path.relative_to(ROOT)))
def test_each_layer_imports_only_from_lower_layers(path: Path) -> None:
    if path.parent == ROOT / "gossip" and path.name == "__init__.py":
        # `gossip/__init__.py` must import almost nothing, so that reading the version doesn't need
        # Django.
        at_once = [
            node
            for node in ast.parse(path.read_text()).body
            if isinstance(node, ast.Import | ast.ImportFrom)
        ]
        assert list(imports(ast.Module(at_once, []))) == [
            "typing.TYPE_CHECKING",
            "gossip.version.__version__",
        ]
    else:
        assert upward(ast.parse(path.read_text()), layer(path)) == []


def test_modules_have_no_import_cycles() -> None:
    graph = import_graph()
    assert "gossip.host.entry.wsgi" in graph["gossip"], "imports within functions count"
    assert cycle(graph) == []


def test_allowed_layer_dependencies_have_no_cycles() -> None:
    assert cycle(MAY_IMPORT) == []


@pytest.mark.parametrize("package", OF_THE_NODE)
def test_client_and_cli_import_only_allowed_modules(package: str) -> None:
    modules = sorted((ROOT / "gossipnode" / package).glob("*.py"))
    assert modules
    assert [
        name for path in modules for name in foreign(ast.parse(path.read_text()), package)
    ] == []


@pytest.mark.parametrize(
    "path",
    [path for path in MODULES if layer(path) == "core"],
    ids=lambda path: str(path.relative_to(ROOT)),
)
def test_core_uses_no_clock_global_randomness_or_io(path: Path) -> None:
    assert impure(ast.parse(path.read_text())) == []


def test_only_client_identity_module_reads_client_address() -> None:
    names = {"REMOTE_ADDR", "x-forwarded-for", "X-Forwarded-For", "HTTP_X_FORWARDED_FOR"}
    readers = {
        str(path.relative_to(ROOT))
        for path in MODULES
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant) and node.value in names
    }
    assert readers == {"gossip/utils/client_identity.py"}


def test_import_checkers_detect_violations_without_false_positives() -> None:
    late = ast.parse("import gossip.core\ndef late():\n    from gossip.stores import journal")
    assert upward(late, "api") == ["gossip.stores.journal"]
    assert foreign(ast.parse("import django, httpx2, json"), "client") == ["django"]
    assert set(cycle({"a": {"b"}, "b": {"c"}, "c": {"a"}, "d": {"a"}})) == {"a", "b", "c"}
    source = """
import random, time
from random import Random, choice
def allowed(rng: random.Random): return rng.random()
def forbidden(): return random.random(), open("x")
"""
    assert sorted(impure(ast.parse(source))) == ["open", "random.choice", "random.random", "time"]
