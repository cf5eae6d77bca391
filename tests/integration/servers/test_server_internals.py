"""Tests that startup fails if uvicorn or Daphne doesn't have a private API that we rely on."""

import re
import shutil
from importlib.util import find_spec
from pathlib import Path

import pytest

from gossip.core.errors import ConfigurationError
from gossip.host.servers.server_internals import DAPHNE, TESTED, UVICORN, Needs, check
from tests.support.child_process import ROOT, BackgroundProcess
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import Worker
from tests.support.nodes.node_process import Launch, NodeProcess

pytestmark = [pytest.mark.quick, pytest.mark.slow]

OVERRIDES = """
import asyncio, django
django.setup()
from gossip.host.servers import daphne_server, uvicorn_protocols, uvicorn_server

for module in daphne_server, uvicorn_protocols, uvicorn_server:
    for ours in vars(module).values():
        if isinstance(ours, type) and ours.__module__ == module.__name__:
            for base in ours.__bases__:
                if base.__module__.startswith(("uvicorn", "daphne")):
                    for name in vars(ours):
                        if hasattr(base, name) and not hasattr(asyncio.Protocol, name):
                            print(base.__name__, name)
"""


def test_startup_check_covers_every_uvicorn_and_daphne_method_that_is_overridden(
    tmp_path: Path,
) -> None:
    checked = {
        f"{place.partition(':')[2]} {name}"
        for place, needs in (UVICORN | DAPHNE).items()
        for name in needs.has.split()
    }
    # Use a subprocess, because importing Daphne installs Twisted's reactor.
    lines = NodeProcess(free_port(), tmp_path).run(OVERRIDES)
    overrides = {line for line in lines if "__" not in line}
    assert "Server main_loop" in overrides
    assert overrides <= checked


@pytest.mark.parametrize(
    ("package", "old", "new", "named"),
    [
        ("uvicorn", "def on_header(", "def on_field(", "on_header in uvicorn.protocols.http"),
        ("uvicorn", "self.main_loop()", "self.tick()", "main_loop in uvicorn:Server"),
        ("uvicorn", "WebSocketsSansIOProtocol", "Renamed", "uvicorn.protocols.websockets"),
        ("daphne", "self.server_class(", "Server(", "server_class in daphne.cli"),
        ("daphne", "application_queue", "inbox", "application_queue in daphne.ws_protocol"),
    ],
    ids=["method renamed", "not called", "class renamed", "hook ignored", "attribute renamed"],
)
def test_renamed_server_internal_prevents_startup_with_one_line_error(
    tmp_path: Path, package: str, old: str, new: str, named: str
) -> None:
    spec = find_spec(package)
    assert spec is not None
    assert spec.origin is not None
    later = tmp_path / "later"
    shutil.copytree(Path(spec.origin).parent, later / package)
    for file in later.rglob("*.py"):
        file.write_text(file.read_text().replace(old, new))
    launch = Launch.DAPHNE if package == "daphne" else Launch.RUNGOSSIP
    settings = {"PYTHONPATH": str(later)}
    node = NodeProcess(free_port(), tmp_path / "n", launch=launch, settings=settings)
    # Start a fresh process. The preloaded one that tests usually fork has already imported the
    # unmodified server.
    with BackgroundProcess(node.command(), env=node.environment()) as process:
        process.wait_for(named)
        assert process.wait() == 1
    [line] = process.lines
    assert line.startswith(f"gossipnode: gossipnode doesn't support {package} ")
    assert f" lacks {named}" in line


# Marked `full` to keep it out of the weekly CI job that upgrades the versions in `constraints.txt`.
@pytest.mark.full
@pytest.mark.parametrize("package", TESTED)
def test_error_message_recommends_version_pinned_in_constraints(package):
    [pin] = re.findall(rf"^{package}==\S+", (ROOT / "constraints.txt").read_text(), re.MULTILINE)
    with pytest.raises(ConfigurationError, match=f"`pip install {pin}`"):
        check({package: Needs(has="absent")})


def test_worker_starts_with_unsupported_uvicorn(tmp_path):
    (tmp_path / "uvicorn.py").touch()
    worker = Worker(free_port(), tmp_path / "n", settings={"PYTHONPATH": str(tmp_path)})
    with BackgroundProcess(worker.command(), env=worker.environment()) as process:
        process.wait_for("event=ready")
        assert process.stop() == 0
