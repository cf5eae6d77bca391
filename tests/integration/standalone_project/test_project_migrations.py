"""A node applies only gossipnode's migrations, even in a database shared with the project's apps.

"Project" migrations and tables are those of the apps that the user added, here `shop`.
"""

import signal

import pytest

from tests.support.sites.shop_project import SEPARATE, SETTINGS, USER, Shop

DRAFT = "RemoveField('Order', 'item')"
KILLS = """
import os
from django.db.backends.signals import connection_created

def kill(execute, sql, values, *rest):
    if sql.startswith('INSERT INTO "django_migrations"') and values[0] == os.getenv("KILL_AT"):
        os.kill(os.getpid(), 9)
    return execute(sql, values, *rest)

def arm(connection, **_):
    connection.execute_wrappers.append(kill)

connection_created.connect(arm)
"""
NEEDS_ITS_TABLE = """
from django.db.models.signals import post_migrate
post_migrate.connect(lambda **_: Order.objects.count(), weak=False)
"""


@pytest.mark.parametrize("settings", ["", SEPARATE], ids=["shared", "separate"])
def test_startup_logs_pending_project_migration_without_applying_it(tmp_path, database, settings):
    shop = Shop(tmp_path, settings, **database)
    shop.manage("migrate")
    shop.shell("Order.objects.create(item='tea')")
    shop.add_migration(DRAFT)
    with shop:
        assert shop.orders() == ["tea"]
        assert "pending migrations: shop.0002_step" in shop.log()


def test_startup_applies_gossip_migrations_but_not_pending_project_migration(tmp_path):
    shop = Shop(tmp_path)
    shop.add({"shop/models.py": NEEDS_ITS_TABLE})
    # On a new database, the node applies all migrations, including the project's.
    with shop:
        assert shop.order() == 200
    shop.manage("migrate", "gossip", "0007")
    shop.add_migration(DRAFT)
    with shop:
        shop.client.set("flag", 1)
        assert shop.orders() == ["tea"]


def test_startup_skips_project_migrations_if_database_has_any_table(tmp_path):
    shop = Shop(tmp_path)
    shop.data_dir.mkdir()
    shop.shell("from django.db import connection as c; c.cursor().execute('CREATE TABLE t (a)')")
    with shop:
        assert shop.order() == 500


def test_node_starts_without_custom_user_table_and_creates_admin_after_migrate(tmp_path):
    shop = Shop(tmp_path, **USER)
    users = "from django.contrib.auth.models import AbstractUser\nclass User(AbstractUser): pass"
    settings = "INSTALLED_APPS += ['people']\nAUTH_USER_MODEL = 'people.User'"
    shop.add({"people/__init__.py": "", "people/models.py": users, SETTINGS: settings})
    shop.manage("makemigrations", "people")
    shop.manage("migrate", "shop")
    with shop:
        assert "pending migrations: people.0001_initial, admin.0001_initial" in shop.log()
        assert "administrator_not_made" in shop.log()
    shop.manage("migrate")
    with shop:
        assert "administrator_made" in shop.log()


def test_failed_project_migration_does_not_roll_back_earlier_migrations(tmp_path, database):
    shop = Shop(tmp_path, **database)
    shop.add_migration("RunSQL('nonsense')")
    shop.manage("migrate", status=1)
    assert "[X] 0001_step\n [ ] 0002_step" in shop.manage("showmigrations", "shop")


def test_migrate_fakes_existing_project_table_only_with_fake_initial(tmp_path, database):
    shop = Shop(tmp_path, **database)
    shop.manage("migrate")
    shop.manage("migrate", "shop", "zero", "--fake")
    assert "already exists" in shop.manage("migrate", status=1)
    assert "FAKED" in shop.manage("migrate", "--fake-initial")


@pytest.mark.parametrize("words", [["shop"], ["gossip", "0001"], ["--fake"], ["gossip", "--prune"]])
def test_migrate_with_target_or_fake_does_not_also_apply_remaining_gossip_migrations(
    tmp_path, words
):
    shop = Shop(tmp_path)
    shop.manage("migrate", *words)
    assert "no such table" in shop.shell("HistoryRow.objects.count()", status=1)


@pytest.mark.parametrize("words", [[], ["auth", "0001"]], ids=["our way", "Django's way"])
def test_killed_migrate_can_be_rerun_while_project_migrations_are_pending(
    tmp_path, database, words
):
    shop = Shop(tmp_path, KILLS, KILL_AT="auth", **database)
    shop.add({"shop/models.py": NEEDS_ITS_TABLE})
    shop.manage("migrate", *words, status=-signal.SIGKILL)
    assert ("[X]" in shop.manage("showmigrations")) == bool(words)
    del shop.settings["KILL_AT"]
    shop.manage("migrate")
    assert "[ ]" not in shop.manage("showmigrations")
    shop.shell("Permission.objects.get(codename='view_entryrow')")


@pytest.mark.full
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_migrate_on_postgres_supports_data_non_atomic_and_slow_migrations(tmp_path, database):
    shop = Shop(tmp_path, **database)
    shop.add_migration(
        "AddField('Order', 'after', models.ForeignKey('shop.Order', models.CASCADE, null=True))"
    )
    shop.add_migration("RunSQL(\"INSERT INTO shop_order VALUES (1, 'tea', 1)\")")
    shop.add_migration("AddField('Order', 'price', models.IntegerField(default=1))")
    shop.add_migration(
        "AddIndexConcurrently('Order', models.Index(fields=['item'], name='by_item'))",
        head="from django.contrib.postgres.operations import AddIndexConcurrently",
        atomic=False,
    )
    # This migration leaves its transaction idle for longer than the node's own transactions may be.
    shop.add_migration(
        "RunSQL('SELECT 1'), RunPython(lambda *_: time.sleep(4))", head="import time"
    )
    assert "shop.0006_step... OK" in shop.manage("migrate")
