"""The order of writes and syncs that lets the node's key files survive a power failure."""

import errno
import fcntl
import os
import stat
from typing import NamedTuple

import pytest

from gossip.conf import load
from gossip.conf.secret import FILE_NAME, secret_key
from gossip.core.errors import ConfigurationError
from gossip.stores.files import create_once, keep_private, prepare_directory, sync_path
from gossip.stores.identity import resolve
from gossip.stores.location import KEY_FILE


class Sync(NamedTuple):
    """What a call of `fsync` has made durable."""

    inode: int
    contents: dict[str, bytes]
    """The names and contents of the directory's files at the time of the call."""
    names: list[str]
    """The names that the synced file had at the time of the call."""


@pytest.fixture(autouse=True)
def plain_fsync(monkeypatch):
    """Use `fsync` on macOS too."""
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)


@pytest.fixture
def syncs(tmp_path, monkeypatch):
    made = []

    def record(descriptor):
        inode, files = os.fstat(descriptor).st_ino, list(tmp_path.iterdir())
        names = [file.name for file in files if file.stat().st_ino == inode]
        made.append(Sync(inode, {file.name: file.read_bytes() for file in files}, names))

    monkeypatch.setattr(os, "fsync", record)
    return made


@pytest.fixture(params=[KEY_FILE, FILE_NAME])
def key_file(request, tmp_path, syncs):
    """A key file that was created as at a node's first start."""
    if request.param == KEY_FILE:
        resolve(None, None, tmp_path)
    else:
        secret_key(load({"GOSSIP_DATA_DIR": str(tmp_path)}, tmp_path))
    return tmp_path / request.param


def first_sync(syncs, path):
    found = [each for each in syncs if each.inode == path.stat().st_ino]
    assert found, f"{path} was never synced"
    return found[0]


def fail_syncs(monkeypatch, number):
    def fail(_descriptor):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fail)


def test_key_file_is_complete_when_synced(key_file, syncs):
    sync = first_sync(syncs, key_file)
    assert sync.contents[sync.names[0]] == key_file.read_bytes()


def test_key_file_is_synced_before_getting_final_name(key_file, syncs):
    assert key_file.name not in first_sync(syncs, key_file).contents


def test_directory_is_synced_after_key_file_gets_final_name(key_file, syncs):
    assert syncs[-1].inode == key_file.parent.stat().st_ino
    assert list(syncs[-1].contents) == [key_file.name]


def test_failed_sync_stops_start_and_leaves_no_key_file(tmp_path, monkeypatch):
    fail_syncs(monkeypatch, errno.ENOSPC)
    with pytest.raises(ConfigurationError, match=r"can't be read or created .* The disk is full"):
        resolve(None, None, tmp_path)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("number", "advice"),
    [(errno.EDQUOT, "The disk is full"), (errno.EIO, "Make that directory writable")],
)
def test_data_directory_error_has_advice_for_cause(tmp_path, monkeypatch, number, advice):
    fail_syncs(monkeypatch, number)
    with pytest.raises(ConfigurationError, match=advice):
        prepare_directory(tmp_path / "data")


def test_create_once_keeps_existing_file(tmp_path):
    create_once(tmp_path / "key", b"first")
    create_once(tmp_path / "key", b"second")
    assert (tmp_path / "key").read_bytes() == b"first"


def test_sync_path_closes_descriptor(tmp_path, monkeypatch):
    descriptors = []
    monkeypatch.setattr(os, "fsync", descriptors.append)
    sync_path(tmp_path)
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(descriptors[0])


def test_keep_private_changes_only_regular_files(tmp_path):
    file, directory = tmp_path / "file", tmp_path / "directory"
    file.touch()
    file.chmod(0o644)
    directory.mkdir()
    directory.chmod(0o755)
    keep_private(tmp_path / "missing", directory, file)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(directory.stat().st_mode) == 0o755
