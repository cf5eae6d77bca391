"""Runs the examples in the public docstrings, and checks that the API reference is complete."""

import ast
import asyncio
import doctest
import inspect
import re

import pytest
from django.dispatch import Signal

from gossip import services, signals, testing
from tests.support.child_process import ROOT

pytestmark = [pytest.mark.quick, pytest.mark.slow]

REFERENCE = ROOT / "docs/reference/api.rst"
EXPORTS = {name: getattr(module, name) for module in (services, testing) for name in module.__all__}
FUNCTIONS = {name: export for name, export in EXPORTS.items() if inspect.isfunction(export)}
METHODS = {
    f"MemoryNode.{name}": member
    for name, member in vars(testing.MemoryNode).items()
    if not name.startswith("_")
}
WITH_EXAMPLES = {
    **FUNCTIONS,
    **METHODS,
    "Write": services.Write,
    "override_entries": testing.override_entries,
}


@pytest.fixture
def cluster():
    """The cluster that the examples describe."""
    with testing.memory_node() as node:
        node.set_member("node-2", api_endpoint="http://localhost:3002", tags={"role": "signer"})
        node.set_member("node-3")
        node.set_member("node-4", "lost")
        node.answer("node-2", "stock", lambda query: 12)
        yield


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize("name", WITH_EXAMPLES)
def test_docstring_example_prints_documented_output(name, capsys):
    examples = doctest.DocTestParser().get_examples(inspect.getdoc(WITH_EXAMPLES[name]))
    assert examples
    namespace = {
        "services": services,
        "memory_node": testing.memory_node,
        "override_entries": testing.override_entries,
    }
    for example in examples:
        # doctest's own runner doesn't support `await` outside a function.
        code = compile(example.source, name, "single", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        if inspect.iscoroutine(result := eval(code, namespace)):
            asyncio.run(result)
        assert capsys.readouterr().out == example.want, example.source


@pytest.mark.parametrize("name", FUNCTIONS)
def test_docstring_describes_arguments_and_result(name):
    docstring = inspect.getdoc(FUNCTIONS[name])
    if f"async version of `{name[1:]}`, which describes" in docstring:
        # This docstring refers to the sync function, so both must take the same arguments.
        ours, theirs = (inspect.signature(FUNCTIONS[each]) for each in (name, name[1:]))
        assert ours.parameters == theirs.parameters
        return
    arguments = docstring.partition("\nArgs:\n")[2].partition("\n\n")[0]
    described = re.findall(r"^    (\w+):", arguments, re.MULTILINE)
    assert described == list(inspect.signature(FUNCTIONS[name]).parameters)
    assert re.search(r"^(Returns|Yields):$", docstring, re.MULTILINE)


def test_api_reference_lists_all_exports_and_signals():
    listed = re.findall(r"^\.\. (?:auto\w+|py:data):: (\w+)", REFERENCE.read_text(), re.MULTILINE)
    signal_names = {name for name, value in vars(signals).items() if isinstance(value, Signal)}
    assert not {*EXPORTS, *signal_names} - set(listed)
