"""The shell sessions in docs/reference/cache.md."""

import doctest
from typing import Any

import pytest
from pytest_django import Settings

from gossip.testing import memory_node
from tests.support.docs.manual import code_blocks, python_files, text_of

pytestmark = pytest.mark.quick

PAGE = "docs/reference/cache.md"


@pytest.fixture
def node():
    with memory_node():
        yield


@pytest.mark.usefixtures("node")
def test_shell_examples_print_documented_output(settings: Settings) -> None:
    documented: dict[str, Any] = {}
    exec(python_files(PAGE, "settings.py")[0], documented)
    settings.CACHES = documented["CACHES"]
    blocks = code_blocks(text_of(PAGE), "pycon")
    examples = doctest.DocTestParser().get_doctest("\n".join(blocks), {}, PAGE, PAGE, 0)
    result = doctest.DocTestRunner().run(examples)
    assert result.attempted > 0
    assert result.failed == 0
