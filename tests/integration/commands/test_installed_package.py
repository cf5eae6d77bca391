"""Tests the package as users install it: from a wheel, and from a Git URL."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from gossip import __version__
from tests.integration.management_commands import WITHOUT_PRIVILEGE
from tests.support.child_process import ROOT, clean_environment, run_command
from tests.support.docs.manual import commands
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.system import needs, program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

BUILT_FROM = ("gossip", "gossipnode", "pyproject.toml", "README.md", "LICENSE", ".gitignore")


def run(*command: str | Path, cwd: Path) -> str:
    # Remove the `GIT_` variables. When the tests run in a Git hook, those variables would make
    # `git` act on the real checkout.
    environment = {
        name: value
        for name, value in clean_environment().items()
        if name != "PYTHONPATH" and not name.startswith("GIT_")
    }
    return run_command(command, cwd=cwd, env=environment, timeout=280).stdout


class InstalledNode(NodeProcess):
    """A node that is installed in a new virtual environment and runs outside the checkout."""

    migrates = True
    warm = False

    def __init__(self, home: Path, pip: Path, package: str) -> None:
        super().__init__(free_port(), home / "data")
        self.home = home
        self.program = home / "venv/bin/gossipnode"
        run(sys.executable, "-m", "venv", "--without-pip", "venv", cwd=home)
        shutil.copy(ROOT / "constraints.txt", home)
        options = ("--no-compile", "--constraint", "constraints.txt")
        run(pip, "--python", "venv", "install", *options, package, cwd=home)

    def command(self) -> list[str]:
        return ["env", "-u", "PYTHONPATH", "-C", str(self.home), str(self.program), "run"]

    def ask(self, *words: str) -> str:
        return run(self.program, *words, "--url", f"http://localhost:{self.port}", cwd=self.home)


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Copy the current source into a new Git repository with a single commit.

    The checkout itself can't be used, because it may have uncommitted changes or no Git history.
    """
    git, copy = program("git"), tmp_path_factory.mktemp("repository")
    for path in (*(ROOT / name for name in BUILT_FROM), *ROOT.glob("requirements*.txt")):
        (shutil.copytree if path.is_dir() else shutil.copy)(path, copy / path.name)
    run(git, "init", cwd=copy)
    run(git, "add", ".", cwd=copy)
    author = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
    run(git, *author, "-c", "commit.gpgsign=false", "commit", "-m", "Add the source", cwd=copy)
    return copy


@pytest.fixture(scope="module")
def pip(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install pip in a separate environment, because the test suite's own may not include pip."""
    home = tmp_path_factory.mktemp("pip")
    run(sys.executable, "-m", "venv", home, cwd=home)
    return home / "bin/pip"


@pytest.fixture(scope="module")
def from_git(
    repository: Path, pip: Path, tmp_path_factory: pytest.TempPathFactory
) -> InstalledNode:
    return InstalledNode(tmp_path_factory.mktemp("git"), pip, f"git+{repository.as_uri()}")


@pytest.fixture(scope="module")
def from_wheel(
    repository: Path, pip: Path, tmp_path_factory: pytest.TempPathFactory
) -> InstalledNode:
    home = tmp_path_factory.mktemp("wheel")
    run(pip, "wheel", "--no-deps", repository, cwd=home)
    return InstalledNode(home, pip, f"gossipnode-{__version__}-py3-none-any.whl")


@pytest.mark.parametrize("source", ["from_wheel", "from_git"])
def test_installed_node_reports_version_and_serves_pages_and_static_files(
    source: str, request: pytest.FixtureRequest
) -> None:
    with request.getfixturevalue(source) as node:
        assert __version__ in run(node.program, "--version", cwd=node.home)
        assert node.client.get("/api/schema").json["info"]["version"] == __version__
        for path in ("/", "/admin/login/", "/static/gossip/admin.css", "/api/docs"):
            assert node.client.get(path).status == 200, path
        assert node.stop() == 0


def test_nodes_installed_from_wheel_and_git_replicate(
    from_wheel: InstalledNode, from_git: InstalledNode
) -> None:
    from_git.settings["GOSSIP_BOOTSTRAP_PEERS"] = from_wheel.url
    with from_wheel, from_git:
        from_wheel.ask("set", "greeting", "hello")
        eventually(lambda: "hello" in from_git.ask("get", "greeting"))


def test_documented_commands_install_package_from_checkout_of_another_user(
    repository: Path, tmp_path: Path
) -> None:
    needs("root", os.geteuid() == 0)
    checkout = tmp_path / "opt"
    run("git", "clone", repository, checkout, cwd=tmp_path)
    run("chown", "-R", "54321:54321", checkout, cwd=tmp_path)
    run(sys.executable, "-m", "venv", "venv", cwd=tmp_path)

    def as_program_user(line: str) -> str:
        # The other tests install the dependencies.
        script = f". venv/bin/activate; export PIP_NO_DEPS=1; {line}"
        script = script.replace("/opt/gossipnode", str(checkout))
        return run(*WITHOUT_PRIVILEGE, "bash", "-ec", script, cwd=tmp_path)

    assert "Permission denied" in as_program_user("! pip install /opt/gossipnode 2>&1")
    for command in commands("docs/operating/package.md"):
        as_program_user(command.text)
    assert f"Version: {__version__}\n" in as_program_user("pip show gossipnode")
