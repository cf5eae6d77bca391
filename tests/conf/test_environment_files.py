"""Files of settings mean the same to a shell that sources them and to systemd."""

import re
import subprocess
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.databases import Database

ROOT = Path(__file__).parents[2]
NODE = "docs/deployment/node.env"


def settings(file: str) -> dict[str, str]:
    """All that a file sets, the examples behind `#` as well, as written."""
    return dict(re.findall(r"^#?([A-Z][A-Z0-9_]*)=(.*)$", (ROOT / file).read_text(), re.MULTILINE))


def as_systemd(value: str) -> str:
    """What `EnvironmentFile=` makes of a value (systemd.exec(5)), if it is in single quotes."""
    return value[1:-1] if re.fullmatch("'[^']*'", value) else value


@pytest.mark.parametrize("file", [NODE, ".env.example"])
def test_a_shell_and_systemd_read_the_same_settings(file: str, tmp_path: Path) -> None:
    written = settings(file)
    copy = tmp_path / "node.env"
    copy.write_text("".join(f"{name}={value}\n" for name, value in written.items()))
    sourced = subprocess.run(
        ["env", "-i", "/bin/sh", "-c", "set -a; . ./node.env; set +a; /usr/bin/env"],
        cwd=tmp_path,
        check=True,
        capture_output=True,
        text=True,
    ).stdout.splitlines()
    assert {f"{name}={as_systemd(value)}" for name, value in written.items()} <= set(sourced)


def test_the_example_file_of_a_node_has_valid_settings() -> None:
    written = {name: as_systemd(text) for name, text in settings(NODE).items()}
    assert written["GOSSIP_API_TOKENS"] == written["GOSSIP_READ_TOKENS"] == ""
    node = load(written | {"GOSSIP_API_TOKENS": "the-token-of-the-operator"}, Path("/"))
    assert isinstance(node.database, Database)
    assert dict(node.database.options) == {
        "sslmode": "verify-full",
        "sslrootcert": "/etc/ssl/db.pem",
    }
