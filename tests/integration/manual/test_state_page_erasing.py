"""Checks what "Erase personal data" in docs/django/state.md says about a node's SQLite files."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gossip.stores.location import SQLITE_FILE
from tests.support.network.ports import free_port
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess


@pytest.mark.full
def test_vacuum_erases_deleted_value_but_keeps_name_of_key(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node", settings=LONG_TIMEOUTS) as node:

        def stored() -> bytes:
            return b"".join(file.read_bytes() for file in node.data_dir.glob(f"{SQLITE_FILE}*"))

        node.client.set("customer-17", "Ada Lovelace")
        assert node.client.delete("customer-17").status == 200
        assert b"Ada Lovelace" in stored()
        assert node.stop() == 0

    with closing(sqlite3.connect(node.data_dir / SQLITE_FILE)) as database:
        database.execute("VACUUM")

    assert b"Ada Lovelace" not in stored()
    assert b"customer-17" in stored()
    assert "Ada Lovelace" not in node.output.read_text()
