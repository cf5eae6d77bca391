"""Temporary projects for tests: a Django site with the app, or an editable copy of this one."""

import shutil
import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from subprocess import STDOUT

from tests.support.child_process import ROOT, run_command, run_python
from tests.support.network.ports import free_port
from tests.support.nodes.logs import without_lag
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.sites.python_process import Shell, shell

SETTINGS = """
from pathlib import Path
BASE_DIR = Path(__file__).parent.parent
SECRET_KEY, ALLOWED_HOSTS, STATIC_URL, ROOT_URLCONF = "of a test", ["*"], "/static/", "shop.urls"
INSTALLED_APPS = ["shop", "gossip"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "site.db"}}
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
"""

ADMIN = """
INSTALLED_APPS += [f"django.contrib.{app}" for app in "admin auth contenttypes sessions messages".split()]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
"""  # noqa: E501

SITE = {
    "asgi.py": """
from django.core.asgi import get_asgi_application
import gossip
application = gossip.embed(get_asgi_application())
""",
    "urls.py": """
from django.urls import include, path
urlpatterns = [path("", include("gossip.urls"))]
""",
}


def append_to_files(directory: Path, files: Mapping[str, str]) -> None:
    """Append each text and a newline to the named file, which is created if necessary."""
    for name, text in files.items():
        (file := directory / name).parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write(f"{text}\n")


class Project(NodeProcess):
    """A minimal Django project called `shop`. Starting it runs that project's `rungossip`."""

    migrates = True
    warm = False

    def __init__(self, directory: Path, files: Mapping[str, str] | None = None) -> None:
        variables = {"PYTHONPATH": f"{ROOT}:{directory}", "DJANGO_SETTINGS_MODULE": "shop.settings"}
        super().__init__(free_port(), directory / "node", settings=variables)
        self.directory = directory
        self.add({"__init__.py": "", "settings.py": SETTINGS, "urls.py": "urlpatterns = []\n"})
        self.add(files or {})

    def add(self, files: Mapping[str, str]) -> None:
        """Append to these files of the package `shop`."""
        append_to_files(self.directory / "shop", files)

    def command(self) -> list[str]:
        return [sys.executable, "-m", "django", "rungossip"]

    def python(self, *words: str) -> tuple[int, str]:
        """Run Python with the project's settings; return the exit code and all output."""
        options = {"cwd": self.directory, "env": self.environment(), "status": None}
        # Unbuffered, so that output and errors keep their order.
        ended = run_python("-u", *words, stderr=STDOUT, **options)
        return ended.returncode, without_lag(ended.stdout)

    def shell(self, *, green: bool = False) -> AbstractContextManager[Shell]:
        """Start a process with the project's settings that evaluates code sent by the test."""
        return shell(self, "shop.settings", green=green)


class Checkout(NodeProcess):
    """A node that runs from a temporary copy of the standalone project, which tests can edit."""

    def __init__(self, directory, edits=None, *, launch=Launch.RUNGOSSIP, source=ROOT, **variables):
        settings = {"PYTHONPATH": str(source), **variables}
        super().__init__(free_port(), directory / "node", launch=launch, settings=settings)
        self.cwd = directory
        unused = shutil.ignore_patterns("__pycache__", "cli", "client")
        shutil.copytree(source / "gossipnode", directory / "gossipnode", ignore=unused)
        shutil.copy(source / "manage.py", directory)
        self.add(edits or {})

    def add(self, edits):
        """Append to these files."""
        append_to_files(self.cwd, {name: f"\n{text}" for name, text in edits.items()})

    def manage(self, *words, status=0):
        """Run a command, and return all its output."""
        command = [self.python, "manage.py", *words]
        ended = run_command(command, cwd=self.cwd, env=self.environment(), status=status, warm=True)
        return ended.stdout + ended.stderr
