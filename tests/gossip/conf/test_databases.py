"""Tests for the `DATABASES` entries that `gossip.conf` builds."""

import sys
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.backends import separate
from gossip.conf.databases import Database, settings_of
from gossip.core.errors import ConfigurationError


def test_default_database_is_sqlite_file_in_data_directory() -> None:
    settings = settings_of(None, Path("/data"))
    assert settings["ENGINE"] == "django.db.backends.sqlite3"
    assert settings["NAME"] == Path("/data/gossip.sqlite3")


def test_url_options_override_default_options() -> None:
    settings = settings_of(
        Database(
            name="g",
            host="db",
            port=5433,
            user="me",
            password="p",
            options=(("sslmode", "require"), ("connect_timeout", "3")),
        ),
        Path("/data"),
    )
    named = {name: settings[name] for name in ("NAME", "HOST", "PORT", "USER", "PASSWORD")}
    assert named == {"NAME": "g", "HOST": "db", "PORT": "5433", "USER": "me", "PASSWORD": "p"}
    assert settings["ENGINE"] == "django.db.backends.postgresql"
    options = settings["OPTIONS"]
    assert (options["sslmode"], options["connect_timeout"]) == ("require", "3")
    assert "-c synchronous_commit=on" in options["options"]


def test_postgres_timeouts_detect_dead_server_in_about_ten_seconds() -> None:
    options = settings_of(Database(name="g", host="db"), Path("/data"))["OPTIONS"]
    assert options["connect_timeout"] == 10
    assert options["tcp_user_timeout"] == 10_000
    repeated = options["keepalives_interval"] * options["keepalives_count"]
    assert options["keepalives_idle"] + repeated <= 11


def test_omitted_url_parts_are_left_empty_for_driver_defaults() -> None:
    settings = settings_of(Database(name="g"), Path("/data"))
    assert [settings[name] for name in ("HOST", "PORT", "USER", "PASSWORD")] == [""] * 4


def test_missing_driver_error_names_package_to_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "psycopg", None)
    with pytest.raises(ConfigurationError) as refusal:
        settings_of(Database(name="g", password="secret"), Path("/data"))
    line = str(refusal.value)
    assert line.startswith("The node is configured to use PostgreSQL, but the driver can't be")
    assert "pip install 'psycopg[binary]" in line
    assert "\n" not in line
    assert "secret" not in line


def test_unquoted_database_url_split_by_shell_is_detected() -> None:
    assert settings_of(None, Path("/data"), {"host": "of the shell"})
    with pytest.raises(ConfigurationError, match="single quotes, as in DATABASE_URL='"):
        settings_of(None, Path("/data"), {"sslrootcert": "/etc/ssl/db.pem"})


def separated(default, **options):
    node = load({"GOSSIP_DATA_DIR": "/data"}, Path())
    return separate(node, {"default": default, "other": {}}, "/mine.db", **options)[1]


def test_separating_node_database_preserves_custom_options_of_site_database() -> None:
    ours = settings_of(None, Path("/data"), {})
    edited = ours | {"OPTIONS": ours["OPTIONS"] | {"timeout": 20}}
    mine = ours | {"NAME": "/mine.db", "OPTIONS": {"timeout": 20}}
    assert separated(edited) == {"default": mine, "gossip": ours, "other": {}}
    by_hand = {"NAME": "/elsewhere.db", "OPTIONS": {"transaction_mode": "IMMEDIATE"}}
    assert separated(by_hand)["default"] == by_hand
    server = settings_of(Database(name="g", options=(("sslmode", "require"),)), Path(), {})
    assert separated(server)["default"]["OPTIONS"] == {"sslmode": "require"}
    server["OPTIONS"]["options"] += " -c search_path=shop"
    assert separated(server)["default"]["OPTIONS"]["options"] == " -c search_path=shop"


@pytest.mark.parametrize("url", ["", "mysql://me:secret@localhost/node"])
def test_invalid_node_url_is_rejected_without_revealing_password(url) -> None:
    with pytest.raises(
        ConfigurationError, match=r"`node_url` .* must be .* postgres://"
    ) as refusal:
        separated({}, node_url=url)
    assert "secret" not in str(refusal.value)
