"""Runs the examples in docs/reference/limits.md against a real node."""

import pytest

from tests.support.docs.manual import Command
from tests.support.docs.manual_shell import CheckoutShell


@pytest.mark.full
def test_limits_examples_print_documented_output(manual_shell: CheckoutShell) -> None:
    manual_shell.run_example(Command("make run"))
    manual_shell.run_pages("docs/reference/limits.md")
