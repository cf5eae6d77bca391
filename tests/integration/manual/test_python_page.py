"""Runs the examples in docs/reference/python.md."""

import pytest

from tests.support.docs.manual import code_blocks, text_of
from tests.support.docs.manual_shell import run_python_example
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["node"]

pytestmark = [pytest.mark.quick, pytest.mark.slow]

PROGRAMS = code_blocks(text_of("docs/reference/python.md"), "python")


def test_client_examples_print_documented_output(node: NodeProcess) -> None:
    assert PROGRAMS
    for program in PROGRAMS:
        run_python_example(program.replace("http://localhost:3001", url(node)), {})
