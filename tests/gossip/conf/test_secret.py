"""Tests that `SECRET_KEY` comes from the environment or from its file, or else is generated."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from gossip.conf import NodeSettings, load
from gossip.conf.secret import FILE_NAME, secret_key
from gossip.core.errors import ConfigurationError


def settings(data_dir: Path, **environ: str) -> NodeSettings:
    return load({"GOSSIP_DATA_DIR": str(data_dir)} | environ, Path("/"))


def test_configured_secret_key_is_used_without_writing_file(tmp_path: Path) -> None:
    assert secret_key(settings(tmp_path, DJANGO_SECRET_KEY="k" * 50)) == "k" * 50
    assert list(tmp_path.iterdir()) == []


def test_generated_secret_key_is_saved_in_private_file(tmp_path: Path) -> None:
    made = secret_key(settings(tmp_path))
    assert len(made) >= 50
    assert secret_key(settings(tmp_path)) == made
    assert [path.name for path in tmp_path.iterdir()] == [FILE_NAME]
    assert (tmp_path / FILE_NAME).stat().st_mode & 0o777 == 0o600


def test_concurrent_calls_get_same_secret_key(tmp_path: Path) -> None:
    with ThreadPoolExecutor(8) as pool:
        keys = set(pool.map(secret_key, [settings(tmp_path)] * 8))
    assert len(keys) == 1
    assert [path.name for path in tmp_path.iterdir()] == [FILE_NAME]


def test_secret_key_does_not_create_data_directory(tmp_path: Path) -> None:
    absent = tmp_path / "absent"
    assert len(secret_key(settings(absent))) >= 50
    assert not absent.exists()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_secret_key_file_may_have_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    (tmp_path / FILE_NAME).write_bytes(f"{'k' * 50}\r\n".encode(encoding))
    assert secret_key(settings(tmp_path)) == "k" * 50


NOT_UTF8 = [b"\xe9", "key".encode("utf-16"), "key".encode("utf-16-le")]


@pytest.mark.parametrize(
    ("content", "problem"),
    [(b"", "is empty.* Delete the file"), *((text, "isn't encoded as UTF-8") for text in NOT_UTF8)],
)
def test_empty_or_undecodable_key_file_error_includes_file_name(
    tmp_path: Path, content: bytes, problem: str
) -> None:
    (tmp_path / FILE_NAME).write_bytes(content)
    with pytest.raises(ConfigurationError, match=f"{FILE_NAME}.* {problem}"):
        secret_key(settings(tmp_path))


def test_unreadable_key_file_error_includes_file_name(tmp_path: Path) -> None:
    (tmp_path / FILE_NAME).mkdir()
    with pytest.raises(ConfigurationError, match=f"Can't read or create .*{FILE_NAME}"):
        secret_key(settings(tmp_path))
