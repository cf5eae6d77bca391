"""Runs the examples in docs/reference/limits.md against a real node."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.manual import Command
from tests.support.stage import Stage


@pytest.mark.full
def test_limits_examples_print_documented_output(tmp_path: Path) -> None:
    with ExitStack() as stack:
        stage = Stage(tmp_path, stack)
        stage.perform(Command("make run", ""))
        stage.perform_pages("docs/reference/limits.md")
