"""Errors about the file that records which database holds the node's data."""

import pytest
from django.db import connections

from gossip.core.errors import ConfigurationError
from gossip.core.replica.entries import Entry
from gossip.stores.location import (
    ELSEWHERE_FILE,
    SQLITE_FILE,
    keep_location,
    outdated_sqlite,
    unused_state,
)
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import database_on

SERVER = "postgres:///node"
"""A database URL that the tests only parse, and never connect to."""


def test_unwritable_location_file_stops_start(tmp_path):
    (tmp_path / ELSEWHERE_FILE).mkdir()
    with database_on(SERVER) as alias, pytest.raises(ConfigurationError, match="cannot be written"):
        keep_location(tmp_path, alias=alias)


def test_sqlite_is_refused_once_data_is_on_server(tmp_path):
    assert outdated_sqlite(tmp_path, "default") is None
    with database_on(SERVER) as alias:
        keep_location(tmp_path, alias=alias)
        assert outdated_sqlite(tmp_path, alias) is None
    assert f"{SERVER}, but DATABASE_URL is not set" in outdated_sqlite(tmp_path, "default")


def test_separate_sqlite_database_is_refused_once_data_is_on_server(tmp_path, empty):
    (tmp_path / ELSEWHERE_FILE).write_text(SERVER)
    assert "pass `node_url` to `separate()`" in outdated_sqlite(tmp_path, empty)


def test_file_that_is_no_database_is_not_reported_as_unused(tmp_path):
    (tmp_path / SQLITE_FILE).write_text("not a database" * 100)
    with database_on(SERVER) as alias:
        assert unused_state(tmp_path, alias=alias) is None


def test_sqlite_file_is_not_reported_as_unused_if_node_may_be_using_it(tmp_path, alias):
    upsert_entries(alias, [Entry("k", 1, b"1")])
    assert unused_state(tmp_path, alias=alias) is None
    connections[alias].settings_dict["NAME"] = tmp_path / "missing"
    assert unused_state(tmp_path, alias=alias) is None
