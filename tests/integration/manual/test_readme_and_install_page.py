"""Follows the README and docs/django/install.md in a project that `startproject` has made."""

import re
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess, clean_environment, run_python
from tests.support.clients.admin_browser import NAME, PASSWORD, Browser
from tests.support.clients.raw_sockets import listens
from tests.support.docs.manual import code_blocks, named_python_files, text_of
from tests.support.network.ports import free_port
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.temporary_projects import append_to_files
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick

GUIDE = "docs/django/install.md"
DOCTEST = """
import doctest, sys
test = doctest.DocTestParser().get_doctest(sys.stdin.read(), {}, "page", None, 0)
print(doctest.DocTestRunner().run(test))
"""


class NewProject:
    """A new Django project, with the code blocks of a documentation page appended to its files."""

    def __init__(self, directory: Path, page: str) -> None:
        self.directory, self.port, self.text = directory, free_port(), text_of(page)
        # The default data directory depends on the port. Set `PORT` so that the shell uses the same
        # directory as `runserver`. Readers don't need to, because both default to 8000.
        self.environment = clean_environment(
            PORT=str(self.port), DJANGO_SETTINGS_MODULE="shop.settings", **LONG_TIMEOUTS
        )
        run_python("-m", "django", "startproject", "shop", directory)
        for name, block in named_python_files(self.text):
            append_to_files(directory / "shop", {name: block})

    def manage(self, *words: str, typed: str = "") -> str:
        env = self.environment | {"DJANGO_SUPERUSER_PASSWORD": PASSWORD}
        return run_python("manage.py", *words, cwd=self.directory, env=env, input=typed).stdout

    def type_into_the_shell(self) -> None:
        [session] = code_blocks(self.text, "pycon")
        printed = self.manage("shell", "-c", DOCTEST, typed=session)
        assert "failed=0, attempted=3" in printed, printed


def test_readme_example_writes_and_reads_key(tmp_path: Path) -> None:
    project = NewProject(tmp_path, "README.md")
    append_to_files(tmp_path / "shop", {"settings.py": 'INSTALLED_APPS += ["gossip"]\n'})
    project.type_into_the_shell()


@pytest.mark.full
def test_feature_flag_from_install_guide_controls_home_page_and_is_editable_in_admin(
    tmp_path: Path,
) -> None:
    project = NewProject(tmp_path, GUIDE)
    project.type_into_the_shell()
    project.manage("migrate")
    project.manage("createsuperuser", "--noinput", "--username", NAME, "--email", "a@example.org")
    server = [sys.executable, "manage.py", "runserver", "--noreload", str(project.port)]
    with (
        BackgroundProcess(server, env=project.environment, cwd=tmp_path),
        closing(Browser(NodeProcess(project.port, tmp_path / "unused"))) as browser,
    ):
        eventually(lambda: listens(project.port))
        assert browser.get("/") == "Sale!"
        browser.log_in()
        [entries] = re.findall(r'href="([^"]*)">Entries<', browser.get("/admin/"))
        [form] = re.findall(r'href="([^"]*)">flags/sale<', browser.get(entries))
        [seen] = re.findall(r'name="seen" value="(\d+)"', browser.get(form))
        browser.post(form, key="flags/sale", value="false", seen=seen)
        assert browser.get("/") == "Welcome"
