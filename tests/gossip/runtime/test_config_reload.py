"""A running node polls the files with its admission rules."""

import asyncio
from unittest.mock import Mock

import pytest

from gossip.runtime import config_reload
from gossip.runtime.config_reload import reload_rules
from gossip.runtime.tasks import cancel
from tests.support.waiting import DEADLINE


async def test_only_polls_that_load_rules_are_applied(monkeypatch):
    monkeypatch.setattr(config_reload, "RELOAD_INTERVAL", 0)
    files, applied = Mock(), []
    files.poll.side_effect = [None, "first", None, "second", EOFError]
    with pytest.raises(EOFError):
        await asyncio.wait_for(reload_rules(files, applied.append), DEADLINE)
    assert applied == ["first", "second"]


async def test_files_are_not_polled_before_interval_has_passed(monkeypatch):
    monkeypatch.setattr(config_reload, "RELOAD_INTERVAL", DEADLINE)
    monkeypatch.setattr(config_reload, "in_thread", poll := Mock(return_value=asyncio.Future()))
    polling = asyncio.create_task(reload_rules(Mock(), Mock()))
    await asyncio.sleep(0)
    await cancel(polling)
    poll.assert_not_called()
