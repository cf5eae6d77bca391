"""Loading the stored data at the start of the engine."""

import pytest

from gossip.core.machine.config import Config
from gossip.core.replica.entries import Entry
from gossip.host.builder import DatabaseState
from gossip.runtime.interfaces import EpochOver
from gossip.stores.backlog import Backlog
from gossip.stores.loading import begin_epoch
from gossip.stores.transactions import Transactions
from tests.gossip.stores.databases import database_at

CONFIG = Config(node_id="me", public_key="", gossip_endpoint=None, api_endpoint="")


def test_previous_worker_cannot_write_once_new_worker_starts_loading_entries(
    tmp_path, django_db_blocker
):
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        previous = begin_epoch("me", 1_000, alias=alias)
        writer, nothing = Transactions(alias, previous.epoch), Backlog().take(1, ())
        writer.commit([Entry("early", 1, b"1")], nothing)
        database = DatabaseState(CONFIG, alias=alias, after_epoch=5, lock_timeout=0)

        steps = database.load()
        assert [entry.key for entry in next(steps).entries] == ["early"]
        with pytest.raises(EpochOver):
            writer.commit([Entry("late", 1, b"1")], nothing)

        [loaded] = steps
        assert loaded.started.incarnation > previous.incarnation
        assert database.epoch == 6
