"""Runs the commands of docs/operating/monitor.md."""

import pytest

from tests.support.docs.manual_shell import CheckoutShell
from tests.support.system import program

pytestmark = pytest.mark.full


def test_probe_and_metrics_examples_match_two_node_cluster(manual_shell: CheckoutShell) -> None:
    program("curl")
    manual_shell.start_two_nodes()
    manual_shell.run_pages("docs/operating/monitor.md")
