"""Runs the commands of docs/operating/cluster-keys.md."""

import pytest

from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full


def test_cluster_key_commands_print_documented_output(stage: Stage) -> None:
    program("curl")
    stage.perform_pages("docs/operating/cluster-keys.md")
