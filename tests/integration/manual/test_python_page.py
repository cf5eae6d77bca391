"""Runs the examples in docs/reference/python.md."""

from pathlib import Path

import pytest

from tests.support.docs.manual import code_blocks, python_files, text_of
from tests.support.docs.manual_shell import run_python_example
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url
from tests.support.sites.temporary_projects import Project

__all__ = ["node"]

pytestmark = [pytest.mark.quick, pytest.mark.slow]

PAGE = "docs/reference/python.md"
PROGRAMS = code_blocks(text_of(PAGE), "python", "from gossipnode.client")


def test_client_examples_print_documented_output(node: NodeProcess) -> None:
    assert PROGRAMS
    for program in PROGRAMS:
        run_python_example(program.replace("http://localhost:3001", url(node)), {})


@pytest.mark.full
def test_logging_example_hides_only_development_warning(tmp_path: Path) -> None:
    [logging] = python_files(PAGE, "settings.py")
    project = Project(tmp_path, {"settings.py": f"DEBUG = True\n{logging}"})
    project.settings["GOSSIP_URL"] = "http://localhost:1"
    write = "import django; django.setup(); from gossip import services; services.set('k', 1)"
    code, output = project.python("-c", write)
    assert code == 0, output
    assert "url_ignored" in output
    assert "development_node" not in output
