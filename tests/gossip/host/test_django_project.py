"""Tests for how a site configures its node, and which of the site's settings the node ignores."""

import os
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from structlog.testing import capture_logs

from gossip.host import django_project
from gossip.host.django_project import ALIAS, OwnDatabase, configure
from gossip.models import EntryRow
from tests.support.child_process import clean_environment


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> Iterator[pytest.MonkeyPatch]:
    """Remove all of the node's variables from the environment."""
    monkeypatch.setattr("os.environ", clean_environment())
    # Another test may have imported Daphne's CLI, which would make this look like `daphne`.
    monkeypatch.delitem(sys.modules, "daphne.cli", raising=False)
    yield monkeypatch
    # `configure` connects this receiver permanently, so disconnect it for later tests.
    setting_changed.disconnect(django_project._apply_override)


def project(**given: Any) -> Any:
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "site.sqlite3"}
    made = {"DATABASES": {"default": database}, "DATABASE_ROUTERS": ["theirs"], "BASE_DIR": "/site"}
    return SimpleNamespace(**made | {"DEBUG": False, "INSTALLED_APPS": ["gossip"]} | given)


def test_project_without_gossip_setting_gets_node_with_separate_database() -> None:
    settings = project()
    configure(settings)
    assert settings.GOSSIP.data_dir == Path("/site/data/8000")
    assert settings.GOSSIP.database_alias == ALIAS
    assert settings.DATABASES[ALIAS]["NAME"] == Path("/site/data/8000/gossip.sqlite3")
    assert settings.DATABASES["default"]["NAME"] == "site.sqlite3"
    assert settings.DATABASE_ROUTERS == ["gossip.host.django_project.OwnDatabase", "theirs"]


def test_gossip_dict_overrides_environment_variables(environment: pytest.MonkeyPatch) -> None:
    environment.setenv("GOSSIP_FANOUT", "4")
    environment.setenv("GOSSIP_INTERVAL", "100")
    given = {
        "GOSSIP_FANOUT": 5,
        "GOSSIP_BOOTSTRAP_PEERS": ["ws://a.example/ws", "ws://b.example/ws"],
        "GOSSIP_COMPAT_MISSING_200": True,
        "GOSSIP_DATA_DIR": Path("/data"),
        "GOSSIP_REGION": None,
    }
    settings = project(GOSSIP=given)
    configure(settings)
    node = settings.GOSSIP
    assert (node.fanout, node.interval, node.region) == (5, 100, "local")
    assert node.bootstrap_peers == ("ws://a.example/ws", "ws://b.example/ws")
    assert node.compat_missing_200
    assert node.data_dir == Path("/data")


def test_embedded_node_ignores_database_url_and_superuser_variables(
    environment: pytest.MonkeyPatch,
) -> None:
    environment.setenv("DATABASE_URL", "postgres://db.example/site")
    environment.setenv("DJANGO_SUPERUSER_USERNAME", "ada")
    settings = project()
    configure(settings)
    assert (settings.GOSSIP.database, settings.GOSSIP.superuser) == (None, None)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("PUBLIC_URL", "/static"),
        ("HOST", "https://shop.example"),
        ("HOST", "shop.example:8000"),
        ("PORT", "tcp://10.0.0.7:80"),
        ("NODE_ID", "n" * 300),
    ],
)
def test_invalid_environment_variable_without_gossip_prefix_is_ignored_but_not_unset(
    environment: pytest.MonkeyPatch, name: str, text: str
) -> None:
    plain, settings = project(), project()
    configure(plain)
    environment.setenv(name, text)
    configure(settings)
    assert replace(plain.GOSSIP, ignored=(name,), knows_host=name != "HOST") == settings.GOSSIP
    assert os.environ[name] == text


def test_port_and_public_url_variables_apply_even_if_host_variable_is_invalid(
    environment: pytest.MonkeyPatch,
) -> None:
    environment.setenv("PUBLIC_URL", "https://shop.example/cluster")
    environment.setenv("PORT", "8001")
    environment.setenv("HOST", "shop.example:8000")
    settings = project()
    configure(settings)
    node = settings.GOSSIP
    assert (node.public_url, node.port) == ("https://shop.example/cluster", 8001)


@pytest.mark.parametrize(("given", "loopback"), [({}, False), ({"HOST": "127.0.0.1"}, True)])
def test_invalid_host_variable_does_not_make_node_assume_it_listens_on_loopback(
    environment: pytest.MonkeyPatch, given: dict[str, str], loopback: bool
) -> None:
    environment.setenv("HOST", "https://shop.example")
    environment.setattr("sys.argv", ["manage.py", "rungossip"])
    settings = project(GOSSIP=given)
    configure(settings)
    assert settings.GOSSIP.trusts_this_machine is loopback


@pytest.mark.parametrize(("typed", "port"), [("8001", 8001), ("0", 8000)])
def test_runserver_port_overrides_setting_and_port_zero_falls_back_to_8000(
    environment: pytest.MonkeyPatch, typed: str, port: int
) -> None:
    environment.setattr("sys.argv", ["manage.py", "runserver", typed])
    settings = project(GOSSIP={"PORT": 9000})
    configure(settings)
    assert settings.GOSSIP.port == port


@pytest.mark.parametrize(
    ("arguments", "given", "warns"),
    [([], {}, True), (["3005"], {}, False), ([], {"GOSSIP_DATA_DIR": "mine"}, False)],
)
def test_runserver_warns_if_management_commands_would_use_different_data_directory(
    environment, tmp_path, arguments, given, warns
):
    environment.setattr("sys.argv", ["manage.py", "runserver", *arguments])
    environment.setenv("PORT", "3005")
    with capture_logs() as logs:
        configure(project(GOSSIP=given, INSTALLED_APPS=["daphne", "gossip"], BASE_DIR=tmp_path))
    named = [log["event"] for log in logs if f"{tmp_path}/data/3005" in log["detail"]]
    assert named == (["other_data_dir"] if warns else [])


def test_invalid_gossip_prefixed_variable_is_rejected(environment: pytest.MonkeyPatch) -> None:
    environment.setenv("GOSSIP_PUBLIC_URL", "/static")
    with pytest.raises(ImproperlyConfigured, match="GOSSIP_PUBLIC_URL='/static' is invalid"):
        configure(project())


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"GOSSIP_FANUOT": 5}, "'GOSSIP_FANUOT' isn't a gossipnode setting. Did you mean GOSSIP_"),
        ({"FANOUT": 5}, "'FANOUT' isn't a gossipnode setting. Did you mean GOSSIP_FANOUT?"),
        (
            {"GOSSIP_FANOUT": "many"},
            "GOSSIP_FANOUT='many' is invalid. It must be an integer from 1",
        ),
        ({"PUBLIC_URL": "/static"}, "PUBLIC_URL='/static' is invalid. The URL must start with"),
        ({"DATABASE_URL": "postgres://db/x"}, "DATABASE_URL applies only to a standalone node"),
        (["GOSSIP_FANOUT"], "GOSSIP must be a dict"),
    ],
)
def test_invalid_gossip_setting_raises_error_with_setting_name(given: Any, expected: str) -> None:
    with pytest.raises(ImproperlyConfigured) as refusal:
        configure(project(GOSSIP=given))
    assert expected in str(refusal.value)


def test_node_setting_outside_gossip_dict_causes_warning() -> None:
    settings = project(GOSSIP_BOOTSTRAP_PEERS=["ws://a.example/ws"])
    configure(settings)
    assert [line.split()[0] for line in settings.GOSSIP.warnings] == ["GOSSIP_BOOTSTRAP_PEERS"]


@pytest.mark.parametrize(
    ("command", "loopback"),
    [("runserver", True), ("rungossip", True), ("anything", False)],
)
def test_site_trusts_own_machine_only_under_runserver_and_rungossip(
    environment: pytest.MonkeyPatch, command: str, loopback: bool
) -> None:
    """Other servers may be behind a local proxy, which makes every client look local."""
    environment.setenv("HOST", "127.0.0.1")
    environment.setattr("sys.argv", ["manage.py", command])
    settings = project()
    configure(settings)
    assert settings.GOSSIP.trusts_this_machine is loopback


def test_overriding_gossip_setting_in_test_rebuilds_node_settings(settings: Any) -> None:
    configure(project())
    settings.GOSSIP = {"GOSSIP_FANOUT": 7}
    assert settings.GOSSIP.fanout == 7


def test_gossip_database_defined_by_project_is_not_replaced() -> None:
    databases = project().DATABASES | {ALIAS: {"ENGINE": "django.db.backends.postgresql"}}
    settings = project(DATABASES=databases)
    configure(settings)
    assert settings.DATABASES[ALIAS]["ENGINE"] == "django.db.backends.postgresql"


def test_router_separates_node_tables_from_project_tables() -> None:
    router = OwnDatabase()
    assert router.db_for_read(EntryRow) == router.db_for_write(EntryRow) == ALIAS
    assert router.allow_migrate(ALIAS, "gossip", model=EntryRow, model_name="entryrow") is True
    assert router.allow_migrate("default", "gossip") is False
    assert router.allow_migrate(ALIAS, "auth") is False
    assert router.allow_migrate("default", "auth") is None
