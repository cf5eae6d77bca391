import pytest

from tests.stores.databases import database_at


@pytest.fixture
def alias(tmp_path, django_db_blocker):
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        yield alias
