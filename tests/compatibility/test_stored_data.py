"""The current code opens the data that each earlier release stored, in every format.

`tests/integration/standalone_project/test_separate_databases.py` checks the tables of an owner's
own apps, which release 0.7.0 stored in the node's database.
"""

from contextlib import closing

import pytest

from tests.support.child_process import run_command
from tests.support.clients.admin_browser import Browser
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import (
    EARLIER_RELEASES,
    checkout,
    create_database_file,
    run_from,
)
from tests.support.sites.shop_project import USER

pytestmark = pytest.mark.full

BODIES = (
    b'{"key": "text", "value": "caf\\u00e9"}',
    b'{"key": "numbers", "value": [1e21, 1.5e300, 1e-7, 9007199254740991]}',
    b'{"key": "expiring", "value": {"a": null}, "ttl": 3600}',
    b'{"key": "deleted", "value": 1}',
)
READ = """
import django
django.setup()
from gossip import services
print(services.get_value("expiring"), services.get("deleted"))
"""


def manage(node, *words):
    run_command([*node.prefix, node.python, "manage.py", *words], env=node.environment() | USER)


@pytest.mark.parametrize(
    ("release", "database"),
    [*((release, "sqlite") for release in EARLIER_RELEASES), ("0.1.0", "postgres")],
)
def test_stopped_cluster_keeps_keys_members_and_users_after_upgrade(
    request, tmp_path, release, database
):
    cluster = Cluster(tmp_path, 2, settings={"GOSSIP_CLUSTER": "production"})
    first, second = cluster
    old = checkout(tmp_path / "code", release)
    for node in cluster:
        create_database_file(node)
        run_from(node, old)
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = "" if node is first else first.url
    if database == "postgres":
        server = request.getfixturevalue("postgres_server")
        (first.data_dir / "gossip.sqlite3").unlink()
        first.settings["DATABASE_URL"] = server.url(server.new_database())
        manage(first, "migrate")
    with first, second:
        for body in BODIES:
            assert first.client.request("POST", "/gossip/data", body).status == 201
        assert first.client.delete("deleted").status == 200
        manage(first, "createsuperuser", "--noinput", "--email", "admin@example.com")
        cluster.wait_equal()
        state, ids = first.client.state(), [client.node_id() for client in cluster.clients]
        assert [second.stop(), first.stop()] == [0, 0]

    for node in cluster:
        run_from(node, None)
        node.output.unlink()
        # The nodes must find each other by the addresses that they stored.
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ""
    if release != "0.1.0":
        # Another process can read the database before it is migrated. With the first format, which
        # has no column for signatures, it gets an error instead.
        assert first.run(READ) == ["{'a': None} None"]
    if database == "postgres":
        manage(first, "migrate")
    with cluster, closing(Browser(first)) as browser:
        assert [client.node_id() for client in cluster.clients] == ids
        assert first.client.state() == state
        assert cluster.wait_equal().keys() == {"text", "numbers", "expiring", "deleted"}
        assert second.client.request("PUT", "/gossip/data/text?copies=all", b"2").status == 201
        assert first.client.data("text") == {"text": 2}
        assert "Log out" in browser.log_in().text
    for node in cluster:
        assert "damaged" not in node.output.read_text()
