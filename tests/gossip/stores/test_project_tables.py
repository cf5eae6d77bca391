"""Finding rows in the wrong database, and protecting the project's tables in offline mode."""

import pytest
from django.contrib.auth.models import User
from django.db import IntegrityError, connections
from django.db.backends.sqlite3.base import DatabaseWrapper

from gossip.core.errors import ConfigurationError
from gossip.core.replica.entries import Entry
from gossip.stores.project_tables import left_behind, refuse_writes
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import execute, stored
from tests.support.nodes.node_process import migrated

ENTRY = Entry("k", 1, b"1")


@pytest.fixture
def separated(tmp_path, settings, django_db_blocker):
    """Give the project (`default`) and the node (`gossip`) a migrated database each."""
    settings.DATABASE_ROUTERS = ["gossip.host.django_project.OwnDatabase"]
    original = connections["default"]
    for alias in "default", "gossip":
        (tmp_path / alias).write_bytes(migrated())
        database = original.settings_dict | {"NAME": tmp_path / alias}
        connections[alias] = DatabaseWrapper(database, alias)
    with django_db_blocker.unblock():
        yield
        connections["default"].close()
        connections["gossip"].close()
    connections["default"] = original
    del connections["gossip"]


@pytest.mark.usefixtures("separated")
class TestLeftBehind:
    def test_keys_only_in_project_database_stop_start(self):
        upsert_entries("default", [ENTRY])
        with pytest.raises(ConfigurationError, match="may have the only copy of them"):
            list(left_behind("gossip"))

    def test_keys_in_both_databases_cause_warning(self):
        upsert_entries("default", [ENTRY])
        upsert_entries("gossip", [ENTRY])
        [warning] = left_behind("gossip")
        assert "still has the node's old tables" in warning

    def test_rows_in_correct_databases_cause_no_warning(self):
        User.objects.using("default").create(username="ann")
        upsert_entries("gossip", [ENTRY])
        assert list(left_behind("gossip")) == []

    def test_two_aliases_of_one_database_cause_no_warning(self):
        connections["gossip"].settings_dict["NAME"] = connections["default"].settings_dict["NAME"]
        upsert_entries("gossip", [ENTRY])
        assert list(left_behind("gossip")) == []

    def test_users_in_node_database_cause_warning_unless_project_database_is_copy(self):
        User.objects.using("gossip").create(username="ann")
        assert list(left_behind("gossip")) == []
        execute("gossip", "UPDATE django_migrations SET applied = '2001-01-01 00:00:00'")
        [warning] = left_behind("gossip")
        assert warning.startswith("auth_user (auth.User) have rows in the node's database")


def test_offline_copy_rejects_project_changes_but_accepts_logins_and_keys(alias):
    users = User.objects.using(alias)
    users.create(username="ann")
    refuse_writes(alias)
    for change in (
        lambda: users.create(username="bob"),
        lambda: users.update(is_staff=True),
        lambda: execute(alias, "DELETE FROM auth_user"),
    ):
        with pytest.raises(IntegrityError, match="This change was not saved"):
            change()
    assert users.update(password="rehashed", last_login=None) == 1
    upsert_entries(alias, [ENTRY])
    assert stored(alias) == [ENTRY]
