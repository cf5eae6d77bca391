"""A standalone node doesn't serve under a `daphne` command to which it can't add its limits."""

import shutil
from pathlib import Path

import daphne
import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess

pytestmark = [pytest.mark.quick, pytest.mark.slow]


def test_renamed_daphne_cli_prevents_startup(tmp_path):
    package = shutil.copytree(Path(daphne.__file__).parent, tmp_path / "later" / "daphne")
    (package / "cli.py").rename(package / "command.py")
    main = package / "__main__.py"
    main.write_text(main.read_text().replace("daphne.cli", "daphne.command"))
    settings = {"PYTHONPATH": str(package.parent)}
    node = NodeProcess(free_port(), tmp_path / "n", launch=Launch.DAPHNE, settings=settings)
    with BackgroundProcess(node.command(), env=node.environment()) as process:
        process.wait_for("lacks the command in daphne.cli")
        assert process.wait() == 1
    [line] = process.lines
    assert "pip install daphne==" in line


def test_runserver_module_of_daphne_can_load_application(tmp_path):
    program = (
        "from daphne.management.commands.runserver import get_default_application\n"
        "print(type(get_default_application()).__name__)"
    )
    assert NodeProcess(free_port(), tmp_path / "n").run(program) == ["NodeApplication"]
