"""Tests for environment files: the shipped examples, and the warning about an unloaded `.env`."""

import os
import re
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.databases import Database
from gossip.conf.dotenv import unread_dotenv
from tests.support.child_process import ROOT, run_command

NODE = "docs/deployment/node.env"


def settings(file: str) -> dict[str, str]:
    """Return the file's assignments with their raw values, including commented-out examples."""
    return dict(re.findall(r"^#?([A-Z][A-Z0-9_]*)=(.*)$", (ROOT / file).read_text(), re.MULTILINE))


def as_systemd(value: str) -> str:
    """Remove single quotes around a value, as systemd's `EnvironmentFile=` does."""
    return value[1:-1] if re.fullmatch("'[^']*'", value) else value


@pytest.mark.parametrize("file", [NODE, ".env.example"])
def test_shell_and_systemd_read_same_values_from_example_files(file: str, tmp_path: Path) -> None:
    written = settings(file)
    copy = tmp_path / "node.env"
    copy.write_text("".join(f"{name}={value}\n" for name, value in written.items()))
    sourced = run_command(
        ["env", "-i", "/bin/sh", "-c", "set -a; . ./node.env; set +a; /usr/bin/env"], cwd=tmp_path
    ).stdout.splitlines()
    assert {f"{name}={as_systemd(value)}" for name, value in written.items()} <= set(sourced)


def test_example_node_env_file_has_valid_settings() -> None:
    written = {name: as_systemd(text) for name, text in settings(NODE).items()}
    assert written["GOSSIP_API_TOKENS"] == ""
    node = load(written | {"GOSSIP_API_TOKENS": "the-token-of-the-operator"}, Path("/"))
    assert isinstance(node.database, Database)
    assert dict(node.database.options) == {
        "sslmode": "verify-full",
        "sslrootcert": "/etc/ssl/db.pem",
    }


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_dotenv_warning_lists_only_variables_missing_from_environment(tmp_path, encoding, end):
    lines = [
        *("GOSSIP_REGION=Süd", "  export GOSSIP_TAGS = 'a=b'", "GOSSIP_FANOUT=4", "OTHER=1"),
        *("#GOSSIP_MAX_TTL=5", "GOSSIP_CLUSTER=", "GOSSIP_COPIES= # none", "GOSSIP_TOKEN=secret"),
    ]
    (tmp_path / ".env").write_bytes(end.join(lines).encode(encoding))
    warning = unread_dotenv({"GOSSIP_FANOUT": "3"}, tmp_path)
    assert "ignores GOSSIP_REGION, GOSSIP_TAGS in that file" in warning


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "cp1252"])
def test_dotenv_in_other_encoding_causes_warning_about_encoding(tmp_path, encoding):
    (tmp_path / ".env").write_text("GOSSIP_REGION=Süd\n", encoding)
    assert "isn't encoded as UTF-8" in unread_dotenv({}, tmp_path)


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo, lambda _: None])
def test_no_warning_if_dotenv_is_directory_pipe_or_missing(tmp_path, make):
    make(tmp_path / ".env")
    assert unread_dotenv({}, tmp_path) is None


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("value", ["Урал", "上海"])
def test_dotenv_warning_detects_variable_with_non_latin_value(tmp_path, encoding, value):
    (tmp_path / ".env").write_text(f"GOSSIP_REGION={value}\n", encoding)
    assert "ignores GOSSIP_REGION in that file" in unread_dotenv({}, tmp_path)
