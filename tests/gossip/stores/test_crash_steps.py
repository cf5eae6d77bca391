"""A crash just before or after a commit loses no acknowledged write, and is atomic."""

import signal
from pathlib import Path

import pytest
from pytest_django import DjangoDbBlocker

from gossip.stores.loading import begin_epoch, load_entries, load_peers
from gossip.stores.migrating import prepare_database
from tests.gossip.stores.crashing import DIES_IN, STEPS
from tests.gossip.stores.databases import database_at
from tests.support.child_process import clean_environment, run_python

pytestmark = pytest.mark.slow


def crash(step: str, data_dir: Path) -> list[str]:
    """Crash at this step; return the keys whose writes were acknowledged."""
    env = clean_environment(
        DJANGO_SETTINGS_MODULE="gossipnode.settings", GOSSIP_DATA_DIR=str(data_dir)
    )
    ended = run_python("-m", "tests.gossip.stores.crashing", step, env=env, status=-signal.SIGKILL)
    return ended.stdout.split()


@pytest.mark.parametrize("step", STEPS)
def test_crash_before_or_after_commit_leaves_no_partial_transaction(
    step: str, tmp_path: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    acknowledged = crash(step, tmp_path)
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        prepare_database(alias=alias)
        begin_epoch("me", 1, alias=alias)
        entries = {entry.key for batch in load_entries(alias=alias) for entry in batch}
        peers = {peer.node_id for peer in load_peers(alias=alias)}
    assert set(acknowledged) <= entries
    durable = DIES_IN - 1 if step == "before the commit" else DIES_IN
    numbers = range(1, durable + 1)
    assert entries == {
        *(f"mine-{number}" for number in numbers),
        *(f"learned-{number}" for number in numbers),
        f"gone-{durable}",
    }
    assert peers == {f"peer-{durable}"}
