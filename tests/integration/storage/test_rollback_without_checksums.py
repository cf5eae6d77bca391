"""A database can move back and forth between this release and 0.11.0, which has no checksums."""

import pytest

from tests.support.child_process import run_command
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

READ = """
import django
django.setup()
from gossip import services
from gossip.models import EntryRow
print(services.get("changed").data, services.get("even"), EntryRow.objects.get(key="odd").value)
"""


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_upgrade_rollback_and_second_upgrade_lose_nothing(request, tmp_path, database):
    node, old = (
        NodeProcess(free_port(), tmp_path / "data"),
        checkout(tmp_path / "old", "0.11.0"),
    )
    if database == "postgres":
        server = request.getfixturevalue("postgres_server")
        node.settings["DATABASE_URL"] = server.url(server.new_database())
    state = {}
    for turn, code in enumerate([old, None, old, None]):
        run_from(node, code)
        if turn == 1:
            # Another process can read the database before it is migrated.
            assert node.run(READ) == ["0 None 0"]
        if database == "postgres" and turn < 2:
            run_command([*node.prefix, node.python, "manage.py", "migrate"], env=node.environment())
        with node:
            assert node.client.state() == state
            # The rollback leaves outdated checksums in a changed, a deleted and a recreated key.
            for key in ("changed", "even", "odd", f"new/{turn}"):
                node.client.set(key, turn)
            assert node.client.delete("odd" if turn % 2 else "even").status == 200
            state = node.client.state()
            assert node.stop() == 0
    assert len(state) == 7
    assert "row_damaged" not in node.output.read_text()
