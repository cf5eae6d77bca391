"""Runs the test site in a subprocess."""

import sys

from tests.support.nodes.node_process import NodeProcess


class Site(NodeProcess):
    """Runs the site under uvicorn."""

    migrates = True

    def command(self) -> list[str]:
        options = ["--port", str(self.port), "--log-level", "warning"]
        return [
            sys.executable,
            "-m",
            "uvicorn",
            *options,
            "tests.support.sites.cache_site.asgi:application",
        ]

    def environment(self) -> dict[str, str]:
        return super().environment() | {
            "DJANGO_SETTINGS_MODULE": "tests.support.sites.cache_site.settings"
        }
