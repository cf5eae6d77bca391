"""Runs the example project from docs/django/serve.md under each of the documented servers."""

import sys
from collections.abc import Mapping
from enum import Enum
from pathlib import Path
from shutil import copytree

from tests.support.child_process import ROOT
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE, eventually

EXAMPLE = ROOT / "docs" / "example"


class Server(Enum):
    """The servers in the manual, with their command lines."""

    RUNSERVER = "manage.py runserver {port}"
    DAPHNE = "-m daphne -p {port} shop.asgi:application"
    UVICORN = "-m uvicorn --port {port} --workers 2 shop.asgi:application"
    GUNICORN = "-m gunicorn -b 127.0.0.1:{port} -k asgi -w 2 shop.asgi:application"


def copy(directory: Path) -> Path:
    """Copy the example project to this directory."""
    ignored = ("__pycache__", "data", "*.sqlite3")
    return copytree(
        EXAMPLE, directory, ignore=lambda _, names: [each for each in names if each in ignored]
    )


class Instance(NodeProcess):
    """One instance of the project in `site`, with its own data directory."""

    migrates = True
    warm = False

    def __init__(
        self, port: int, site: Path, server: Server, settings: Mapping[str, str] | None = None
    ) -> None:
        paths = {"PYTHONPATH": f"{ROOT}:{site}", "DJANGO_SETTINGS_MODULE": "shop.settings"}
        data_dir = site / "data" / str(port)
        data_dir.parent.mkdir(exist_ok=True)
        super().__init__(port, data_dir, settings=paths | dict(settings or {}))
        self._site = site
        self._server = server

    def command(self) -> list[str]:
        typed = self._server.value.format(port=self.port)
        script = str(self._site / "manage.py")
        return [
            sys.executable,
            *(script if word == "manage.py" else word for word in typed.split()),
        ]

    def wait_ready(self, within: float = DEADLINE) -> None:
        """Wait until the site answers. Raises `RuntimeError` if the process ended."""

        def answers() -> bool:
            if not self.is_running:
                raise RuntimeError(f"the server ended:\n{self.tail()}")
            try:
                return self.client.get("/").status == 200
            except OSError:
                return False

        eventually(answers, within=within)
