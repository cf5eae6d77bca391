"""Runs the commands of docs/operating/cluster-keys.md."""

import pytest

from tests.support.docs.manual_shell import CheckoutShell
from tests.support.system import program

pytestmark = pytest.mark.full


def test_cluster_key_commands_print_documented_output(manual_shell: CheckoutShell) -> None:
    program("curl")
    manual_shell.run_pages("docs/operating/cluster-keys.md")
