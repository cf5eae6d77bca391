"""Runs the commands of CONTRIBUTING.md."""

import pytest

from tests.support.stage import Stage
from tests.support.system import program

pytestmark = pytest.mark.full


def test_contributing_commands_print_documented_output(stage: Stage) -> None:
    program("curl")
    stage.perform_pages("CONTRIBUTING.md")
