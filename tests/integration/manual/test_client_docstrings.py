"""Runs the examples in the docstrings of `gossipnode.client` against a real node."""

import ast
import doctest
import inspect
from typing import Any

import pytest

from gossipnode import client
from gossipnode.client import AsyncClient, Client
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["node"]

pytestmark = [pytest.mark.quick, pytest.mark.slow]

METHODS = {
    method.__qualname__: method
    for kind in (Client, AsyncClient)
    for name, method in vars(kind).items()
    if not name.startswith("_")
}
EXPORTS = {name: getattr(client, name) for name in client.__all__}
WITH_EXAMPLES = {
    name: documented
    for name, documented in ({"module": client} | EXPORTS | METHODS).items()
    if ">>>" in (documented.__doc__ or "")
}


@pytest.mark.parametrize("name", METHODS)
def test_method_docstring_describes_arguments_and_has_example(name: str) -> None:
    text = inspect.getdoc(METHODS[name]) or ""
    parameters = inspect.signature(METHODS[name]).parameters
    if name.startswith("Async"):
        # The async method refers to the sync one, so both must take the same arguments.
        sync_name = name.removeprefix("Async")
        assert f"`{sync_name}`" in text
        sync_parameters = inspect.signature(METHODS[sync_name]).parameters
        assert list(parameters.values()) == list(sync_parameters.values())
    else:
        _, *arguments = parameters
        assert [each for each in arguments if f"\n    {each}: " not in text] == []
    assert name in WITH_EXAMPLES


@pytest.mark.parametrize("name", WITH_EXAMPLES)
async def test_docstring_example_prints_documented_output(
    name: str, node: NodeProcess, capsys: pytest.CaptureFixture[str]
) -> None:
    text = WITH_EXAMPLES[name].__doc__.replace("http://localhost:3001", url(node))
    async with AsyncClient(url(node)) as async_client:
        with Client(url(node)) as sync_client:
            names: dict[str, Any] = {"node": async_client if "Async" in name else sync_client}
            # doctest's own runner doesn't support `await`.
            for example in doctest.DocTestParser().get_examples(text):
                code = compile(example.source, name, "single", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
                if inspect.iscoroutine(result := eval(code, names)):
                    await result
                output = capsys.readouterr().out
                assert doctest.OutputChecker().check_output(
                    example.want, output, doctest.ELLIPSIS
                ), f"{example.source}{output}"
