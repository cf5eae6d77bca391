"""Tests `separate()`, which puts the project's tables and the node's in different databases.

Without that call, a system check warns about the shared database.
"""

import re
import shutil
import sys
from contextlib import ExitStack, closing

import httpx2
import pytest

from tests.support.child_process import ROOT, run_command
from tests.support.clients.admin_browser import Browser
from tests.support.docs.manual import code_blocks, section, text_of
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import checkout
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.hanging_postgres import hanging
from tests.support.servers.postgres import postgres
from tests.support.sites.shop_project import (
    BACK_UP,
    COPY,
    EXPORT,
    GUIDE,
    IMPORT,
    SAME_COOKIES,
    SEPARATE,
    SETTINGS,
    STAYS_ON_POSTGRES,
    USER,
    Shop,
)
from tests.support.sites.temporary_projects import Checkout
from tests.support.waiting import eventually

DROP_FILE = "docs/django/drop.py"
DROP = text_of(DROP_FILE)
OWN_FILE = "DATABASES['default']['NAME'] = BASE_DIR / 'mine.db'"
IGNORED_ALIAS = "DATABASES['gossip'] = DATABASES['default'] | {'NAME': BASE_DIR / 'other.db'}"
on_postgres = pytest.mark.parametrize(
    "database", [pytest.param("postgres", marks=pytest.mark.full)], indirect=True
)


def filled(shop):
    """Run the shop once to create an order, a key and an admin user, and return the shop."""
    shop.manage("migrate")
    shop.settings |= USER
    with shop:
        shop.order()
        shop.client.set("flag", 1)
        shop.id = shop.client.node_id()
        eventually(lambda: "administrator_made" in shop.log())
        shop.stop()
    del shop.settings["DJANGO_SUPERUSER_USERNAME"]
    return shop


def assert_whole(shop):
    """Assert that the shop still has its order, key, node ID and admin user. Return its log."""
    shop.output.unlink()
    with shop, closing(Browser(shop)) as browser:
        assert (shop.orders(), shop.client.data()) == (["tea"], {"flag": 1})
        assert shop.client.node_id() == shop.id
        browser.log_in()
        assert "flag" in browser.get("/admin/gossip/entryrow/")
        shop.stop()
    return shop.log()


def type_in(shop, command):
    program, *words = command.replace("~", str(shop.cwd)).split()
    if program == "cp":
        return shutil.copy(words[-2], shop.cwd / words[-1])
    return shop.manage(*words[1:])


def of_0_7(directory, settings="", **variables):
    """Return a shop whose data was created by release 0.7.0, and which now runs the current code.

    That release stores the tables of the user's own apps in the node's database.
    """
    old = checkout(directory / "old", "0.7.0")
    shop = Shop(directory / "shop", settings, source=old, **variables)
    shop.warm = False
    filled(shop).settings["PYTHONPATH"] = str(ROOT)
    current = Shop(directory / "current", settings)
    shutil.rmtree(shop.cwd / "gossipnode")
    shutil.copytree(current.cwd / "gossipnode", shop.cwd / "gossipnode")
    shutil.copy(current.cwd / "manage.py", shop.cwd)
    if "DATABASE_URL" in variables:
        # A node migrates only SQLite by itself.
        shop.manage("migrate")
    return shop


@pytest.mark.parametrize(
    ("kind", "settings", "warns"),
    [
        (Checkout, "", False),
        (Checkout, IGNORED_ALIAS, False),
        (Checkout, OWN_FILE, True),
        (Checkout, "DATABASES['default']['ATOMIC_REQUESTS'] = True", True),
        (Shop, "", True),
        (Shop, SEPARATE, False),
        (Shop, f"{SEPARATE}\nDATABASES['gossip'] = DATABASES['default']", True),
    ],
)
def test_check_w011_warns_when_project_and_node_share_database(tmp_path, kind, settings, warns):
    (project := kind(tmp_path)).add({SETTINGS: settings})
    output = project.manage("check")
    assert ("gossip.W011" in output) == (SEPARATE.splitlines()[-1] in output) == warns


def test_separate_project_database_survives_deletion_of_node_data_directory(tmp_path, database):
    shop = filled(Shop(tmp_path, SEPARATE, **database))
    assert "in these databases: default" in type_in(shop, BACK_UP)
    shutil.rmtree(shop.data_dir)
    with shop, closing(Browser(shop)) as browser:
        assert (shop.orders(), shop.client.data()) == (["tea"], {})
        assert "Entries" in browser.log_in().text


def backed_up(directory, peer):
    """Return a stopped shop whose backup has a key that the cluster has since deleted."""
    shop = filled(Shop(directory, GOSSIP_BOOTSTRAP_PEERS=peer.url))
    with shop:
        shop.client.set("gone", 1)
        shop.manage("gossip", "backup", str(shop.cwd / "backups/monday"))
        eventually(lambda: peer.client.data() == {"flag": 1, "gone": 1})
    assert peer.client.delete("gone").status == 200
    return shop


def follow(shop, procedure):
    """Run the manual's commands in the shop's checkout. The caller takes the place of systemd."""
    stand_ins = """
        python() { "$0" "$@"; }
        gossipnode-manage() { python manage.py "$@"; }
        systemctl() { :; }
    """
    script = stand_ins + procedure.replace(".venv/bin/python", "python")
    environment = shop.environment() | {"HOME": str(shop.cwd)}
    run_command(["bash", "-ec", script, sys.executable], cwd=shop.cwd, env=environment)


def assert_recovered(shop):
    shop.output.unlink()
    with shop, closing(Browser(shop)) as browser:
        assert (shop.orders(), shop.client.data()) == (["tea"], {"flag": 1})
        assert "Entries" in browser.log_in().text
        assert "left_behind" not in shop.log()


def test_documented_procedure_restores_rows_from_backup_after_disk_loss(tmp_path):
    steps = section(GUIDE, "Recover your users and tables")
    procedure = re.search(r"```shell\n(.*?)```", steps, re.DOTALL)[1]
    with NodeProcess(free_port(), tmp_path / "peer") as peer:
        shop = backed_up(tmp_path / "shop", peer)
        shutil.rmtree(shop.data_dir)
        with shop:
            assert shop.client.data() == {"flag": 1}
        follow(shop, procedure)
        assert_recovered(shop)


def test_old_tables_in_restored_database_are_dropped_only_if_peers_can_send_keys(tmp_path):
    [procedure] = code_blocks(section(GUIDE, "Drop the node's old tables"), "shell")
    with NodeProcess(free_port(), tmp_path / "peer") as peer:
        shop = backed_up(tmp_path / "shop", peer)
        shop.add({SETTINGS: SEPARATE, DROP_FILE: DROP})
        shutil.copy(shop.cwd / "backups/monday/gossip.sqlite3", shop.cwd / "db.sqlite3")
        # `drop.py` refuses to run. The node still has its data directory, so the user could be in
        # the middle of moving the keys to the new database.
        assert "still uses" in shop.shell(DROP, status=1)

        shutil.rmtree(shop.data_dir)
        assert "has no keys, and your project's `default`" in shop.manage("rungossip", status=1)
        peers = shop.settings.pop("GOSSIP_BOOTSTRAP_PEERS")
        assert "GOSSIP_BOOTSTRAP_PEERS" in shop.shell(DROP, status=1)
        shop.settings["GOSSIP_BOOTSTRAP_PEERS"] = peers

        shutil.rmtree(shop.data_dir)
        follow(shop, procedure)
        assert_recovered(shop)


def test_loaddata_restores_keys_only_into_database_without_node(tmp_path):
    shop, dump = filled(Shop(tmp_path / "shop")), str(tmp_path / "dump.json")
    shop.manage("dumpdata", "shop", "gossip", "-o", dump)
    with shop:
        shop.client.set("flag", 2)
    assert "Pass `--exclude gossip`" in shop.manage("loaddata", dump, status=1)
    shop.manage("loaddata", dump, "--exclude", "gossip")
    with shop:
        assert shop.client.data() == {"flag": 2}

    assert "deletes the node's keys" in shop.manage("flush", "--noinput")
    shop.manage("loaddata", dump)
    with shop:
        assert (shop.orders(), shop.client.data()) == (["tea"], {"flag": 1})


def test_dumpdata_loaddata_and_flush_do_not_touch_separate_node_database(tmp_path, database):
    laptop = filled(Shop(tmp_path / "laptop"))
    dump = str(tmp_path / "dump.json")
    laptop.manage("dumpdata", "shop", "gossip", "-o", dump)
    shop = Shop(tmp_path / "shop", SEPARATE, **database)
    shop.manage("migrate")
    with shop:
        shop.client.set("flag", "real")
        assert "gossipnode:" not in shop.manage("flush", "--noinput") + shop.manage(
            "loaddata", dump
        )
        assert "gossip.entryrow" not in shop.manage("dumpdata")
        shop.client.set("later", 1)
    with shop:
        assert (shop.orders(), shop.client.data()) == (["tea"], {"flag": "real", "later": 1})


def test_post_save_receiver_can_write_key_inside_admin_transaction(tmp_path, database):
    admin = """
from django.contrib import admin
from django.db.models.signals import post_save
from gossip import services
from shop.models import Order
admin.site.register(Order)
post_save.connect(lambda instance, **_: services.set("last", instance.item), Order, weak=False)
"""
    shop = filled(Shop(tmp_path, SEPARATE, **database))
    shop.add({"shop/admin.py": admin})
    with shop, closing(Browser(shop)) as browser:
        browser.log_in()
        assert browser.post("/admin/shop/order/add/", item="milk").is_success
        assert shop.client.data("last") == {"last": "milk"}


@on_postgres
def test_project_database_allows_idle_transactions_and_many_query_parameters(tmp_path, database):
    shop = Shop(tmp_path, SEPARATE, **database)
    shop.manage("migrate")
    code = """
import time
from django.db import transaction
with transaction.atomic():
    Order.objects.create(item="paid")
    time.sleep(4)
print("found", Order.objects.filter(pk__in=range(70_000)).count())
"""
    assert "found 1" in shop.shell(code)


@pytest.mark.parametrize(("settings", "status"), [("", 500), (SEPARATE, 200)], ids=["one", "two"])
def test_offline_node_accepts_project_writes_only_with_separate_database(
    tmp_path, settings, status
):
    shop = filled(Shop(tmp_path, settings))
    # With a new preferred hasher, Django saves the password again at login, so logging in writes to
    # the database.
    shop.add(
        {SETTINGS: "PASSWORD_HASHERS[:0] = ['django.contrib.auth.hashers.ScryptPasswordHasher']"}
    )
    shop.options = ["--offline"]
    with shop, closing(Browser(shop)) as browser:
        assert shop.order() == status
        assert "Entries" in browser.log_in().text
        new = dict.fromkeys(["password1", "password2"], "another long password")
        assert browser.post("/admin/auth/user/1/password/", **new).status_code == status
        shop.stop()
    shop.options = []
    with shop:
        assert len(shop.orders()) == 1 + (status == 200)


@pytest.mark.full
@pytest.mark.parametrize("layout", ["daphne", "worker", "redis"])
def test_three_nodes_sharing_project_postgres_replicate_during_database_outage(
    tmp_path, layout, server
):
    with postgres() as ours, ExitStack() as running:
        shared = USER | {"DATABASE_URL": ours.url("postgres"), "DJANGO_SECRET_KEY": "k" * 64}
        settings = f"{SEPARATE}\n{SAME_COOKIES}"
        a, b, c = webs = [Shop(tmp_path / it, settings, launch=Launch.DAPHNE) for it in "abc"]
        processes = {web: [web] for web in webs}
        for web in webs:
            web.settings |= shared | {"GOSSIP_BOOTSTRAP_PEERS": f"{a.url},{b.url},{c.url}"}
            if layout == "redis":
                web.settings |= {
                    "GOSSIP_REDIS_URL": server.url,
                    "GOSSIP_REDIS_PREFIX": web.cwd.name,
                }
            if layout != "daphne":
                worker = Shop(web.cwd / "w", settings, options=["--no-web"], **web.environment())
                processes[web].insert(0, worker)

        def start(*which):
            for web in which:
                for process in processes[web]:
                    process.output.unlink(missing_ok=True)
                    process.start()
                    running.callback(process.kill)
                    eventually(lambda web=web: "event=node " in processes[web][0].log())
            for web in which:
                web.wait_ready()

        def stop(web):
            for process in reversed(processes[web]):
                process.stop()

        def spreads(value):
            for web in webs:
                web.client.set(web.cwd.name, value)
            expected = dict.fromkeys("abc", value)
            eventually(lambda: all(web.client.data() == expected for web in webs))

        def is_logged_in(web):
            url = f"http://localhost:{web.port}/admin/"
            return httpx2.get(url, cookies=browser._http.cookies, trust_env=False).is_success

        a.manage("migrate")
        start(a, b, c)
        browser = running.enter_context(closing(Browser(a)))
        browser.log_in()
        assert [(web.order(), is_logged_in(web)) for web in webs] == [(200, True)] * 3
        spreads("up")
        with hanging(ours):
            stop(a)
            start(a)
            spreads("hangs")
        ours.stop()
        stop(b)
        start(b)
        spreads("down")
        assert all("project_database_unchecked" in processes[web][0].log() for web in (a, b))
        ours.start()
        stop(c)
        shutil.rmtree(c.data_dir)
        start(c)
        assert (c.orders(), c.client.data()["a"], is_logged_in(c)) == (["tea"] * 3, "down", True)


@pytest.mark.full
def test_upgrade_from_0_7_moves_project_rows_out_of_node_sqlite_file(tmp_path):
    shop = of_0_7(tmp_path)
    assert "gossip.W011" in assert_whole(shop)
    assert "still uses" in shop.shell(DROP, status=1)
    shop.add({SETTINGS: SEPARATE})
    left = "auth_user (auth.User), shop_order (shop.Order) have rows in the node's database"
    with shop:
        assert left in shop.log()
        assert "migrate` to create it" in shop.log()
    assert left in shop.manage("migrate")
    shop.shell("Order.objects.create(item='new')")
    assert left in shop.manage("migrate")
    type_in(shop, BACK_UP)
    type_in(shop, COPY)
    assert "still has the node's old tables" in assert_whole(shop)
    shop.shell(DROP)
    assert "left_behind" not in assert_whole(shop)


@pytest.mark.full
def test_upgrade_from_0_7_moves_keys_out_of_project_database(tmp_path, database):
    shop = of_0_7(tmp_path, "" if database else OWN_FILE, **database)
    assert "gossip.W011" in assert_whole(shop)
    type_in(shop, EXPORT)
    shop.add({SETTINGS: SEPARATE})
    if database:
        assert "node_url" in shop.manage("rungossip", status=1)
        (shop.data_dir / "database").unlink()
    for _ in range(2):
        assert "has no keys, and your project's `default`" in shop.manage("rungossip", status=1)
    assert "has no keys" in shop.manage("migrate", "--database", "gossip")
    shop.shell(DROP, status=1)
    type_in(shop, IMPORT)
    assert "still has the node's old tables" in assert_whole(shop)
    shop.shell(DROP)
    # Starting once without the `separate()` call fails, and must not break the next start.
    settings = (file := shop.cwd / SETTINGS).read_text()
    file.write_text(settings.replace(SEPARATE, ""))
    assert "removed the `separate()` call" in shop.manage("rungossip", status=1)
    file.write_text(settings)
    assert "left_behind" not in assert_whole(shop)
    shutil.rmtree(shop.data_dir)
    with shop:
        assert (shop.orders(), shop.client.data()) == (["tea"], {})


@pytest.mark.full
def test_existing_gossip_database_alias_is_ignored_until_separate_is_called(tmp_path):
    shop = of_0_7(tmp_path, IGNORED_ALIAS)
    assert_whole(shop)
    shop.add({SETTINGS: SEPARATE})
    assert "gossip.sqlite3 contains keys that are not used" in shop.manage("rungossip", status=1)


def test_no_advice_to_drop_node_tables_when_both_aliases_use_same_database(tmp_path):
    shop = filled(Shop(tmp_path))
    shop.add({SETTINGS: f"{SEPARATE}\nDATABASES['default'] = DATABASES['gossip']"})
    assert "left_behind" not in assert_whole(shop)
    assert "still uses" in shop.shell(DROP, status=1)


@pytest.mark.full
def test_multi_machine_node_fails_over_after_moving_to_separate_postgres(
    tmp_path, postgres_server, server
):
    name = postgres_server.new_database()
    web = of_0_7(tmp_path, DATABASE_URL=postgres_server.url(name))
    copy = postgres_server.url(postgres_server.new_database(f"TEMPLATE {name}"))
    web.add({SETTINGS: STAYS_ON_POSTGRES})
    web.settings |= {"STATE_URL": copy}
    web.manage("migrate", "--database", "gossip")
    assert_whole(web)
    web.shell(DROP)
    assert "left_behind" not in assert_whole(web)
    web.settings |= {"GOSSIP_REDIS_URL": server.url, "PORT": str(web.port)}
    first, second = workers = [
        Shop(tmp_path / it, STAYS_ON_POSTGRES, options=["--no-web"], **web.settings) for it in "ab"
    ]
    with ExitStack() as running:
        for worker, event in zip(workers, ["taking_over", "standing_by"], strict=True):
            worker.data_dir.mkdir()
            shutil.copy(web.data_dir / "identity.pem", worker.data_dir)
            worker.start()
            running.callback(worker.kill)
            eventually(lambda worker=worker, event=event: event in worker.log())
        running.enter_context(web).client.set("before", 1)
        first.kill()
        eventually(lambda: "taking_over" in second.log() and web.client.set("after", 1))
        assert web.client.data() == {"flag": 1, "before": 1, "after": 1}
        assert (web.orders(), web.client.node_id()) == (["tea"], web.id)
