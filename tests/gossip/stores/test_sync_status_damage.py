"""A database whose sync status is damaged never counts as complete."""

import pytest
from structlog.testing import capture_logs

from gossip.core.replica.sync_status import SyncStatus
from gossip.stores.damage import export_gap, gap
from gossip.stores.loading import begin_epoch
from gossip.stores.sync_status import write_sync_status
from tests.gossip.stores.databases import execute


@pytest.fixture
def damaged(alias):
    """The alias of a fully synced database whose sync status fails its checksum."""
    begin_epoch("me", 1, alias=alias)
    write_sync_status(alias, SyncStatus())
    execute(alias, "UPDATE gossip_standing SET checksum = checksum + 1")
    return alias


def test_read_reports_incomplete_data(damaged):
    assert gap(key="k", alias=damaged) == "the node has not caught up with its cluster yet"


def test_export_reports_incomplete_data(damaged):
    assert export_gap(damaged) == "the node has not caught up with its cluster yet"


def test_start_logs_damage_and_does_not_treat_database_as_new(damaged):
    with capture_logs() as logs:
        life = begin_epoch("me", 2, alias=damaged)
    assert [line["event"] for line in logs] == ["standing_damaged"]
    assert life.sync_status == SyncStatus(complete=False)
