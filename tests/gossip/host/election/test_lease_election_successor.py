"""When a stopping worker counts on a standby to take over the node."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from gossip.conf import load
from gossip.host.election import lease_election
from gossip.host.election.lease_election import LeaseElection
from tests.support.fakes.fake_node import FakeNode


@pytest.mark.parametrize(
    ("held", "has_standby", "connected", "expected"),
    [
        (True, True, 1, True),
        (False, True, 1, False),
        (True, False, 1, False),
        (True, True, 0, False),
    ],
    ids=["ready", "expired lease", "not polling", "not connected"],
)
async def test_successor_requires_valid_lease_and_polling_connected_standby(
    tmp_path, monkeypatch, held, has_standby, connected, expected
):
    lease = Mock(held=held, has_standby=has_standby, was_standby=False, term=3.0)
    monkeypatch.setattr(lease_election, "Lease", Mock(return_value=lease))
    monkeypatch.setattr(lease_election, "worker_hosts", lambda _: ("127.0.0.1", "127.0.0.1"))
    monkeypatch.setattr(lease_election.snapshot_cache, "publish_snapshots", lambda *_: AsyncMock())
    settings = replace(load({}, tmp_path), data_dir=tmp_path, worker_port=0)
    election = LeaseElection(settings, Mock(), Mock(), "a")
    async with election.lead(Mock(interface=FakeNode(), incarnation=1), 1):
        election._servers[0].standbys = connected
        assert election.has_successor is expected
