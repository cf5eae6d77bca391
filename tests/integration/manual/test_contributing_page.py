"""Runs the commands of CONTRIBUTING.md."""

import pytest

from tests.support.manual_shell import CheckoutShell
from tests.support.system import program

pytestmark = pytest.mark.full


def test_contributing_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    program("curl")
    manual_shell.run_pages("CONTRIBUTING.md")
