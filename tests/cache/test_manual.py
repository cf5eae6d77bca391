"""The shell sessions in docs/reference/cache.md."""

import doctest
import re
from typing import Any

import pytest
from pytest_django import Settings

from tests.support.guide import python_files
from tests.support.manual import ROOT

PAGE = "docs/reference/cache.md"


@pytest.mark.usefixtures("node")
def test_shell_examples_print_documented_output(settings: Settings) -> None:
    documented: dict[str, Any] = {}
    exec(python_files(PAGE, "settings.py")[0], documented)
    settings.CACHES = documented["CACHES"]
    blocks = re.findall(r"```pycon\n(.*?)```", (ROOT / PAGE).read_text(), re.DOTALL)
    examples = doctest.DocTestParser().get_doctest("\n".join(blocks), {}, PAGE, PAGE, 0)
    result = doctest.DocTestRunner().run(examples)
    assert result.attempted > 0
    assert result.failed == 0
