"""Runs the examples in docs/reference/python.md."""

import re
import subprocess
import sys
from pathlib import Path

from tests.support.cli_process import environment
from tests.support.manual import text_of
from tests.support.node_process import NodeProcess
from tests.support.ports import free_port
from tests.support.shared_node import url

PROGRAMS = re.findall(
    r"^```python\n(.*?)^```$", text_of("docs/reference/python.md"), re.MULTILINE | re.DOTALL
)
SERVICES_PROGRAMS = [program for program in PROGRAMS if "from gossip import" in program]
CLIENT_PROGRAMS = [program for program in PROGRAMS if program not in SERVICES_PROGRAMS]
CALL_VIEW = """
import asyncio
print(asyncio.run(start_sale(None)).content.decode())  # {"discount": 10}
"""


def expected_output(program: str) -> list[str]:
    """Return the comments that follow the program's `print()` calls."""
    lines = re.findall(r"print\(.*\)  # (.*)$", program, re.MULTILINE)
    assert lines
    return lines


def test_services_examples_print_documented_output(tmp_path: Path) -> None:
    start = [sys.executable, "-m", "django", "startproject", "shop", tmp_path]
    subprocess.run(start, env=environment(), check=True)
    with (tmp_path / "shop/settings.py").open("a") as settings:
        settings.write('INSTALLED_APPS += ["gossip"]\n')
    program = "\n".join([*SERVICES_PROGRAMS, CALL_VIEW])
    done = subprocess.run(
        [
            sys.executable,
            "manage.py",
            "shell",
            "--verbosity",
            "0",
            "-c",
            f"exec({program!r}, {{}})",
        ],
        cwd=tmp_path,
        env=environment(PORT=str(free_port())),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == expected_output(program)


def test_client_examples_print_documented_output(node: NodeProcess) -> None:
    assert CLIENT_PROGRAMS
    for program in CLIENT_PROGRAMS:
        expected = expected_output(program)
        command = [sys.executable, "-u", "-c", program.replace("http://localhost:3001", url(node))]
        with subprocess.Popen(
            command, env=environment(), stdout=subprocess.PIPE, text=True
        ) as process:
            assert process.stdout is not None
            printed = [process.stdout.readline().strip() for _ in expected]
            # The example of `watch()` never ends.
            process.kill()
        assert printed == expected
