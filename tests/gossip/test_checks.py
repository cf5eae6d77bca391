"""`gossip.checks` reports each misconfiguration, and accepts the default project's settings."""

import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from django.core.checks import CheckMessage, run_checks
from django.db import connections
from pytest_django import Settings

from gossip import checks
from gossip.conf import load
from gossip.stores.sqlite import Connection
from tests.support.child_process import ROOT, clean_environment, run_python


def ids(messages: list[CheckMessage]) -> list[str | None]:
    return [message.id for message in messages]


def test_default_project_passes_all_system_checks(settings: Settings) -> None:
    # Use the cookie settings that an `https://` `PUBLIC_URL` would turn on.
    settings.SESSION_COOKIE_SECURE = settings.CSRF_COOKIE_SECURE = True
    messages = run_checks(include_deployment_checks=True)
    assert [message for message in messages if not message.is_silenced()] == []


def test_model_checks_do_not_connect_to_database() -> None:
    """Django 6.1 passes every database to the model checks.

    If a check opened a connection, pytest-django would fail this test.
    """
    features = connections["default"].features
    vars(features).pop("supports_json_field", None)
    assert run_checks(tags=["models"], databases=["default"]) == []


def test_settings_warnings_are_reported_as_system_check_warnings(settings: Settings) -> None:
    settings.GOSSIP = load({"P2P_PORT": "1", "GOSSIP_FANOUTS": "1"}, Path("/"))
    messages = checks.node_settings()
    assert ids(messages) == ["gossip.W001", "gossip.W001"]
    assert [f"{each.msg} {each.hint}" for each in messages] == list(settings.GOSSIP.warnings)
    assert messages[0].hint == "Did you mean GOSSIP_FANOUT?"


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, []),
        ({"GOSSIP_ADMISSION": "off"}, ["gossip.W004"]),
        ({"HOST": "0.0.0.0", "GOSSIP_MEMBERS_FILE": "members"}, []),
    ],
)
def test_deploy_check_warns_if_unauthenticated_remote_nodes_can_join(
    settings: Settings, variables: dict[str, str], expected: list[str]
) -> None:
    settings.GOSSIP = load(variables, Path("/"))
    messages = run_checks(tags=["gossip"], include_deployment_checks=True)
    assert [message.id for message in messages if message.id == "gossip.W004"] == expected
    assert "gossip.W004" not in ids(run_checks(tags=["gossip"]))


def test_invalid_variable_that_node_ignores_is_reported_only_by_deploy_check(
    settings: Settings,
) -> None:
    settings.GOSSIP = replace(settings.GOSSIP, ignored=("PUBLIC_URL",))
    assert run_checks(tags=["gossip"]) == []
    [message] = run_checks(tags=["gossip"], include_deployment_checks=True)
    assert (message.id, message.msg) == (
        "gossip.I001",
        "The node ignores the environment variable PUBLIC_URL, because its value is invalid.",
    )


def test_runserver_without_daphne_causes_warning_in_asgi_site(settings: Settings) -> None:
    command = ["manage.py", "runserver"]
    assert checks.runserver(arguments=command) == []
    settings.GOSSIP = replace(settings.GOSSIP, embedded=True)
    assert ids(checks.runserver(arguments=command)) == ["gossip.W005"]
    assert checks.runserver(arguments=["manage.py", "migrate"]) == []
    del settings.ASGI_APPLICATION
    assert checks.runserver(arguments=command) == [], "a WSGI site needs no Daphne"


def test_missing_host_header_middleware_causes_error(settings: Settings) -> None:
    settings.MIDDLEWARE = ["gossip.api.middleware.Cors"]
    assert ids(checks.host_header()) == ["gossip.E002"]


@pytest.mark.parametrize("embedded", [False, True])
def test_wildcard_host_warning_applies_only_to_standalone_node(settings, monkeypatch, embedded):
    monkeypatch.setattr(checks, "is_tested", lambda: False)
    monkeypatch.setattr(checks, "has_added_app", lambda: True)
    settings.GOSSIP = replace(settings.GOSSIP, embedded=embedded)
    assert ids(checks.wildcard_host()) == ([] if embedded else ["gossip.W013"])


DURABLE = {
    "transaction_mode": "immediate",
    "init_command": "pragma journal_mode = wal; pragma synchronous(2)",
}


@pytest.mark.parametrize(
    "options",
    [
        {},
        DURABLE | {"transaction_mode": "DEFERRED"},
        DURABLE | {"init_command": "PRAGMA journal_mode=WAL"},
        DURABLE | {"init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL"},
        DURABLE | {"init_command": "PRAGMA synchronous=FULL"},
    ],
)
def test_non_durable_sqlite_options_cause_warning(
    monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]
) -> None:
    database = {"ENGINE": "django.db.backends.sqlite3", "OPTIONS": options}
    monkeypatch.setitem(connections.settings, "default", database)
    assert ids(checks.durable_sqlite()) == ["gossip.W002"]


@pytest.mark.parametrize(
    "database",
    [
        {"ENGINE": "django.db.backends.sqlite3", "OPTIONS": DURABLE},
        {"ENGINE": "django.db.backends.postgresql"},
    ],
)
def test_durable_database_causes_no_warning(
    monkeypatch: pytest.MonkeyPatch, database: dict[str, Any]
) -> None:
    monkeypatch.setitem(connections.settings, "default", database)
    assert checks.durable_sqlite() == []


@pytest.mark.parametrize(
    ("version", "options", "expected"),
    [
        ((3, 40, 1), DURABLE, ["gossip.W003"]),
        ((3, 51, 2), DURABLE, ["gossip.W003"]),
        ((3, 50, 7), DURABLE, []),
        ((3, 51, 3), DURABLE, []),
        ((3, 40, 1), DURABLE | {"factory": Connection}, []),
    ],
)
def test_sqlite_version_with_corruption_bug_causes_warning(
    monkeypatch: pytest.MonkeyPatch,
    version: tuple[int, ...],
    options: dict[str, Any],
    expected: list[str],
) -> None:
    database = {"ENGINE": "django.db.backends.sqlite3", "OPTIONS": options}
    monkeypatch.setitem(connections.settings, "default", database)
    assert ids(checks.sound_sqlite(version=version)) == expected


def check(cwd: Path, **environ: str) -> subprocess.CompletedProcess[str]:
    env = clean_environment(**environ)
    return run_python(ROOT / "manage.py", "check", cwd=cwd, env=env, status=None)


@pytest.mark.slow
def test_invalid_setting_exits_with_one_line_error(tmp_path: Path) -> None:
    ended = check(tmp_path, GOSSIP_FANOUT="many")
    assert ended.returncode == 1
    assert ended.stdout == ""
    assert (
        ended.stderr
        == "gossipnode: GOSSIP_FANOUT='many' is invalid. It must be an integer from 1 to 64.\n"
    )


@pytest.mark.slow
def test_misspelled_variable_prints_warning(tmp_path: Path) -> None:
    ended = check(tmp_path, GOSSIP_FANUOT="4")
    assert ended.returncode == 0
    assert "(gossip.W001) GOSSIP_FANUOT is not a variable of this node" in ended.stderr
