"""A Prometheus server with the alert rules of docs/monitoring."""

import json
import re
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.support import system
from tests.support.child_process import ROOT, BackgroundProcess
from tests.support.network.ports import free_port
from tests.support.waiting import DEADLINE, eventually

RULES = ROOT / "docs" / "monitoring" / "alerts.yml"

_CONFIGURATION = """
global: {{scrape_interval: 1s, evaluation_interval: 1s}}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: gossipnode
    static_configs: {targets}
"""


class Prometheus:
    """A client for the Prometheus API. The test server's alerts fire after only one second."""

    def __init__(self, port: int) -> None:
        self._url = f"http://127.0.0.1:{port}/api/v1"

    def _get(self, path: str) -> Any:
        try:
            with urllib.request.urlopen(f"{self._url}/{path}", timeout=DEADLINE) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            # Prometheus responds with 503 while it starts. Close the error, because it keeps the
            # connection open.
            error.close()
            raise

    def query(self, expression: str) -> list[dict[str, str]]:
        """The labels of the series that an expression returns."""
        found = self._get(f"query?query={urllib.parse.quote(expression)}")
        return [series["metric"] for series in found["result"]]

    def firing(self) -> dict[str, str]:
        """The summaries of the alerts that fire, by name."""
        return {
            alert["labels"]["alertname"]: alert["annotations"]["summary"]
            for alert in self._get("alerts")["alerts"]
            if alert["state"] == "firing"
        }


def prometheus(ports: Sequence[int]) -> AbstractContextManager[Prometheus]:
    """Run a server that scrapes nodes on these ports. Skips the test if Prometheus is missing."""
    targets = [{"targets": [f"localhost:{each}" for each in ports]}]
    return configured(_CONFIGURATION.format(targets=json.dumps(targets)))


@contextmanager
def configured(text: str) -> Iterator[Prometheus]:
    """Run a server with this configuration. Skips the test if Prometheus is missing."""
    program = system.program("prometheus")
    port = free_port()
    with TemporaryDirectory(prefix="prometheus-") as name:
        directory = Path(name)
        rules = re.sub(r"for: \w+", "for: 1s", RULES.read_text())
        (directory / "alerts.yml").write_text(rules)
        configuration = directory / "prometheus.yml"
        configuration.write_text(text)
        command = [
            program,
            f"--config.file={configuration}",
            f"--storage.tsdb.path={directory / 'data'}",
            f"--web.listen-address=127.0.0.1:{port}",
        ]
        with BackgroundProcess(command) as server:
            found = Prometheus(port)

            def answers() -> bool:
                assert server.child.poll() is None, server.text
                with suppress(OSError):
                    found.firing()
                    return True
                return False

            eventually(answers)
            yield found
