"""The examples of docs/django/testing.md and state.md, run as a reader would run them."""

import doctest
import re
from pathlib import Path

import pytest

from gossip.testing import memory_node
from tests.support.child_process import checkout_environment, run_python
from tests.support.docs.manual import code_blocks, named_python_files, text_of

pytestmark = pytest.mark.quick


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "count"),
    [("-p pytest_django.plugin --ds shop", 4), ("test_tills.py", 2)],
    ids=["in a site", "without pytest-django"],
)
def test_examples_in_testing_guide_pass(tmp_path: Path, options: str, count: int) -> None:
    for name, text in named_python_files(text_of("docs/django/testing.md")):
        (tmp_path / name).write_text(text)
    # Create an empty config, so that pytest doesn't use this project's from a parent directory.
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "shop.py").write_text('SECRET_KEY, INSTALLED_APPS = "x", ["gossip"]')
    # Load these plugins and no others, whether the package is installed or not.
    env = checkout_environment(PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    run = run_python(
        "-m", "pytest", "-p", "gossip.testing_plugin", *options.split(), cwd=tmp_path, env=env
    )
    assert f"{count} passed" in run.stdout, run.stdout + run.stderr


def test_console_examples_in_state_guide_print_documented_output() -> None:
    session = "".join(code_blocks(text_of("docs/django/state.md"), "pycon"))
    # Versions are timestamps, so they differ in each run.
    session = re.sub(r"^\d{13}$", "1...", session, flags=re.MULTILINE)
    examples = doctest.DocTestParser().get_doctest(session, {}, "page", None, 0)
    with memory_node():
        result = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(examples)
    assert result.attempted
    assert not result.failed
