"""Migrated PostgreSQL databases for real nodes."""

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.child_process import clean_environment, run_python
from tests.support.servers.postgres import Postgres


def migrate(url: str) -> None:
    """Create the tables by running `manage.py migrate`."""
    env = clean_environment(DATABASE_URL=url)
    run_python("manage.py", "migrate", "-v", "0", env=env, warm=True)


@pytest.fixture(scope="module")
def database(postgres_server: Postgres) -> str:
    """Create and migrate a database, and return its name."""
    name = postgres_server.new_database()
    migrate(postgres_server.url(name))
    return name


@pytest.fixture
def settings(postgres_server: Postgres, database: str) -> dict[str, str]:
    """Settings of a node whose database is empty, as before the first start."""
    postgres_server.execute("TRUNCATE gossip_entry, gossip_peer, gossip_node", database)
    return SETTINGS | {"DATABASE_URL": postgres_server.url(database, "?sslmode=disable")}
