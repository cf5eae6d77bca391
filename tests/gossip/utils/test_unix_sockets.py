"""Unix sockets in directories with long paths, on systems with and without `/proc`."""

import os
import socket
import stat
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from gossip.utils import unix_sockets
from gossip.utils.unix_sockets import MAX_PATH_BYTES, connected_socket, short_path


@pytest.fixture
def links(monkeypatch):
    """Return the directory that receives the temporary links instead of `/tmp`."""
    with TemporaryDirectory() as directory:
        monkeypatch.setattr(unix_sockets, "LINKS", Path(directory))
        yield Path(directory)


@pytest.fixture
def without_proc(monkeypatch, tmp_path):
    monkeypatch.setattr(unix_sockets, "DESCRIPTORS", tmp_path / "missing")


@pytest.fixture
def long_path(tmp_path):
    directory = tmp_path / ("é" * MAX_PATH_BYTES)
    directory.mkdir()
    return directory / "node.sock"


@pytest.mark.parametrize("hide_proc", [False, True])
def test_socket_with_long_path_is_reachable_and_temporary_symlink_is_removed(
    long_path, links, request, hide_proc
):
    if hide_proc:
        request.getfixturevalue("without_proc")
    with socket.socket(socket.AF_UNIX) as server:
        with short_path(long_path) as short:
            server.bind(short)
        server.listen()
        with connected_socket(str(long_path)) as client, server.accept()[0] as accepted:
            assert list(links.iterdir()) == []
            client.sendall(b"hello")
            assert accepted.recv(5) == b"hello"
    assert long_path.is_socket()


@pytest.mark.usefixtures("without_proc")
def test_temporary_symlink_is_removed_after_failed_connection(long_path, links):
    with pytest.raises(FileNotFoundError):
        connected_socket(str(long_path))
    assert list(links.iterdir()) == []


@pytest.mark.usefixtures("without_proc")
def test_temporary_symlink_is_in_private_directory_regardless_of_umask(long_path, links):
    previous = os.umask(0)
    try:
        with short_path(long_path) as short:
            [private] = links.iterdir()
            assert Path(short).is_relative_to(private)
            assert stat.S_IMODE(private.lstat().st_mode) == 0o700
    finally:
        os.umask(previous)


@pytest.mark.usefixtures("without_proc")
def test_socket_path_is_shortened_only_if_it_exceeds_length_limit(links):
    longest = Path("/" + "d" * (MAX_PATH_BYTES - 3), "s")
    with short_path(longest) as short:
        assert short == str(longest)
    with short_path(longest.with_name("ss")) as short:
        assert Path(short).is_relative_to(links)
