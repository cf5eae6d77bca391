from collections.abc import Iterator
from pathlib import Path

import pytest
from pytest_django import DjangoDbBlocker

from tests.gossip.stores.databases import database_at, emptied


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "gossip.sqlite3"


@pytest.fixture
def empty(file: Path, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    """The alias of a database without tables."""
    with django_db_blocker.unblock(), database_at(file, tables=False) as alias:
        yield alias


@pytest.fixture
def alias(file: Path, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    """The alias of an empty database with its tables."""
    with django_db_blocker.unblock(), database_at(file) as alias:
        yield alias


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.full)])
def either(request: pytest.FixtureRequest) -> str:
    """The alias of an empty database with tables. Tests run on both SQLite and PostgreSQL."""
    alias: str = request.getfixturevalue("alias" if request.param == "sqlite" else "on_postgres")
    return alias


@pytest.fixture
def on_postgres(postgres_url: str, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    """The alias of an empty PostgreSQL database with tables."""
    with django_db_blocker.unblock(), emptied(postgres_url) as alias:
        yield alias
