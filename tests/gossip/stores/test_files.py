import errno
import fcntl
import os
from pathlib import Path

import pytest

from gossip.stores.files import sync_path

F_FULLFSYNC = 51


@pytest.mark.parametrize(("supported", "calls"), [(True, ["full"]), (False, ["full", "plain"])])
def test_sync_uses_macos_fullfsync_and_falls_back_to_fsync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, supported: bool, calls: list[str]
) -> None:
    made = []

    def control(_descriptor: int, command: int) -> None:
        assert command == F_FULLFSYNC
        made.append("full")
        if not supported:
            raise OSError(errno.ENOTSUP, "not supported")

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.setattr(os, "fsync", lambda _: made.append("plain"))
    sync_path(tmp_path)
    assert made == calls
