"""Runs the commands of the guides for contributors, and checks the files that they name."""

import re
from pathlib import Path

import pytest

from tests.support.docs.manual import text_of
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.system import program

pytestmark = pytest.mark.full

ROOT = Path(__file__).parents[3]
TOPICS = ("recipes", "simulator", "testing", "writing")
GUIDES = ("ARCHITECTURE.md", "CONTRIBUTING.md", *(f"docs/internals/{name}.md" for name in TOPICS))


def test_contributing_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    program("curl")
    manual_shell.run_pages(*GUIDES)


def test_contributing_names_only_existing_python_files() -> None:
    named = set(re.findall(r"`([\w/]+\.py)`", text_of(*GUIDES)))
    packages = ("gossip", "gossipnode", "devtools", "tests")
    paths = [path.as_posix() for package in packages for path in (ROOT / package).rglob("*.py")]
    assert named
    # ARCHITECTURE.md leaves out the start of some paths.
    assert [name for name in named if not any(path.endswith(f"/{name}") for path in paths)] == []
