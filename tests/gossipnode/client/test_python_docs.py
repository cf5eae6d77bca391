"""Runs the examples in docs/reference/python.md."""

from pathlib import Path

from tests.support.child_process import checkout_environment, run_python
from tests.support.manual import code_blocks, printed_lines, text_of
from tests.support.manual_shell import run_python_example
from tests.support.node_process import NodeProcess
from tests.support.ports import free_port
from tests.support.shared_node import url
from tests.support.temporary_projects import append_to_files

PROGRAMS = code_blocks(text_of("docs/reference/python.md"), "python")
SERVICES_PROGRAMS = [program for program in PROGRAMS if "from gossip import" in program]
CLIENT_PROGRAMS = [program for program in PROGRAMS if program not in SERVICES_PROGRAMS]
CALL_VIEW = """
import asyncio
print(asyncio.run(start_sale(None)).content.decode())  # {"discount": 10}
"""


def test_services_examples_print_documented_output(tmp_path: Path) -> None:
    run_python("-m", "django", "startproject", "shop", tmp_path)
    append_to_files(tmp_path, {"shop/settings.py": 'INSTALLED_APPS += ["gossip"]'})
    program = "\n".join([*SERVICES_PROGRAMS, CALL_VIEW])
    arguments = "shell", "--verbosity", "0", "-c", f"exec({program!r}, {{}})"
    env = checkout_environment(PORT=str(free_port()))
    done = run_python("manage.py", *arguments, cwd=tmp_path, env=env)
    assert done.stdout.splitlines() == printed_lines(program)


def test_client_examples_print_documented_output(node: NodeProcess) -> None:
    assert CLIENT_PROGRAMS
    for program in CLIENT_PROGRAMS:
        run_python_example(program.replace("http://localhost:3001", url(node)), {})
