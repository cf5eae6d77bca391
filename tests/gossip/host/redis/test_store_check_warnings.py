"""The warning that `WorkerCheck` logs about a worker with another database."""

import os
import socket
import stat
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from gossip.conf import data_dir, load
from gossip.host.redis import store_check
from gossip.rpc.client import WrongWorker
from gossip.rpc.server import SOCKET, Store


@pytest.mark.parametrize(
    ("nearby", "reported", "cause"),
    [(True, True, "other_data_dir"), (True, False, None), (False, True, None)],
    ids=["reported", "not reported", "same path on another machine"],
)
async def test_warning_has_cause_only_if_worker_directory_was_already_reported(
    alias, tmp_path, monkeypatch, nearby, reported, cause
):
    os.mknod(tmp_path / SOCKET, stat.S_IFSOCK)
    monkeypatch.setattr(data_dir, "reported", {tmp_path} if reported else set())
    node = Mock()
    node.stored.contents = AsyncMock(return_value=Mock(node_id="b", incarnation=5))
    check = store_check.WorkerCheck(replace(load({}, tmp_path), database_alias=alias), node)
    host = socket.gethostname() if nearby else "elsewhere"
    with capture_logs() as logs, pytest.raises(WrongWorker):
        await check.verify(Store("a", 5, host, str(tmp_path), str(tmp_path / "other")))
    [warning] = logs
    assert warning.get("caused_by") == cause
