"""The example project of docs/django/serve.md: an ordinary Django site that embeds a node."""

import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.support.child_process import checkout_environment, run_python
from tests.support.clients.admin_browser import NAME, PASSWORD, Browser
from tests.support.clients.chromium import Visit, chromium
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes.cluster import with_key
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.syncing_node import catching_up
from tests.support.sites.example_site import Instance, Server, copy
from tests.support.waiting import eventually


def manage(site: Path, *arguments: str, **environ: str) -> str:
    """Run a command of the project, assert that it succeeds and return its output."""
    env = checkout_environment(**environ)
    done = run_python("manage.py", *arguments, cwd=site, env=env, warm=True)
    return done.stdout + done.stderr


def require_token(instance: Instance) -> None:
    instance.client.token = instance.settings["GOSSIP_API_TOKENS"] = "a-token-of-the-test"


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The project with a migrated database, a product and an administrator."""
    site = copy(tmp_path_factory.mktemp("example") / "site")
    manage(site, "migrate", "-v", "0")
    manage(
        site,
        *("createsuperuser", "--noinput", "--username", NAME, "--email", "ada@shop.example"),
        DJANGO_SUPERUSER_PASSWORD=PASSWORD,
    )
    with closing(sqlite3.connect(site / "db.sqlite3")) as database, database:
        database.execute(
            "INSERT INTO catalogue_product (name, price, sale_price) VALUES ('Lamp', 4900, 3900)"
        )
    return site


@pytest.fixture
def instances(
    made: Path, tmp_path: Path, request: pytest.FixtureRequest
) -> Iterator[list[Instance]]:
    """Two instances of the site that share its database. The first is the bootstrap peer."""
    ports = free_ports(2)
    first = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{ports[0]}/ws"}
    path = {"PYTHONPATH": f"{LONG_TIMEOUTS['PYTHONPATH']}:{made}"}
    started = [Instance(port, made, request.param, LONG_TIMEOUTS | path | first) for port in ports]
    if request.param is not Server.RUNSERVER:
        key = with_key(tmp_path)
        for each in started:
            each.settings |= key
            require_token(each)
    if request.param in {Server.UVICORN, Server.GUNICORN}:
        # These servers do not tell the node on which port they listen.
        for each in started:
            each.settings |= {"PORT": str(each.port)}
    try:
        for each in started:
            each.start()
        for each in started:
            each.wait_ready()
        yield started
    finally:
        # Send each instance only one signal. A second signal can prevent Django's autoreloader from
        # stopping its child process.
        for each in started:
            each.stop()


@pytest.mark.parametrize(
    "instances", mostly_full(Server), indirect=True, ids=lambda server: server.name
)
def test_site_instances_share_flags_on_every_server(instances: list[Instance]) -> None:
    eventually(lambda: all("Lamp: 4900" in page(each) for each in instances))
    eventually(lambda: reported(instances) == {1})
    browser = Browser(instances[0])
    assert "Log out" in browser.log_in().text
    eventually(lambda: browser.post("/", to="/flags/sale", on="").status_code == 200)
    # Both instances cached the old price above, so this also checks that the caches are cleared.
    eventually(lambda: all("Lamp: 3900" in page(each) for each in instances))
    assert instances[0].client.request("POST", "/flags/sale", b"on=").status == 403
    assert "flags/sale" in browser.get("/admin/gossip/entryrow/")
    status_page = instances[0].client.get("/cluster/?view=keys&prefix=flags/")
    assert b'href="/cluster/gossip/data/flags%2Fsale"' in status_page.body
    # Retry, because a `join` message that was delayed by a starting process makes the sender's
    # clock look slow. The health warning clears in the next gossip round.
    eventually(lambda: '"status":"healthy"' in browser.get("/cluster/gossip/health"))
    browser.close()


@pytest.mark.parametrize(
    "instances", [Server.RUNSERVER, Server.UVICORN], indirect=True, ids=lambda server: server.name
)
@pytest.mark.full
def test_flag_set_on_one_instance_updates_open_page_on_another(
    instances: list[Instance],
) -> None:
    staff = Browser(instances[0])
    staff.log_in()
    eventually(lambda: staff.post("/", to="/flags/sale").status_code == 200)
    with chromium() as browser:
        visit = Visit(browser, instances[1].port)
        with visit.page.expect_websocket() as opened:
            shown = visit.open(live=False)
        assert opened.value.url.endswith("/prices")
        shown.evaluate("window.opened = true")
        # Toggle the flag twice. The first update could arrive only because the consumer treats its
        # first message as a gap and resends the prices.
        for _ in range(2):
            expect(shown.get_by_role("listitem")).to_have_text("Lamp: 4900 cents")
            staff.post("/", to="/flags/sale", on="")
            expect(shown.get_by_role("heading")).to_have_text("Sale!")
            expect(shown.get_by_role("listitem")).to_have_text("Lamp: 3900 cents")
            staff.post("/", to="/flags/sale")
        expect(shown.get_by_role("heading")).to_have_text("Our products")
        assert visit.stayed()
        visit.close()
    staff.close()


def reported(instances: list[Instance]) -> set[int]:
    """Return the values that the background jobs wrote, or an empty set until all have written."""
    answer = instances[0].client.get("/cluster/gossip/data?prefix=instances/")
    assert answer.status == 200, answer
    found = answer.json["data"]
    return set(found.values()) if len(found) >= len(instances) else set()


def page(instance: Instance) -> str:
    return instance.client.get("/").body.decode()


@pytest.mark.full
def test_site_serves_during_initial_sync_and_then_applies_synced_flags(
    made: Path, tmp_path: Path
) -> None:
    # The fake legacy peer of `catching_up` can't use a cluster key.
    settings = {"GOSSIP_MAX_STATE_BYTES": "123456", "GOSSIP_ADMISSION": "off"}
    site = Instance(free_port(), made, Server.DAPHNE, settings)
    require_token(site)
    with NodeProcess(free_port(), tmp_path / "source") as source:
        source.client.set("flags/sale", True)
        try:
            with catching_up(site, source):
                # This request caches the old prices. Only a change signal clears the cache, so the
                # new price below shows that the signal was sent.
                assert "Lamp: 4900" in page(site)
                assert site.client.get("/cluster/readyz").status == 503
            eventually(lambda: "Lamp: 3900" in page(site))
            eventually(lambda: list(source.client.data("instances/").values()) == [1])
            stats = site.client.get("/cluster/gossip/stats").json["stats"]
            assert stats["maxStateBytes"] == 123_456
        finally:
            site.kill()


def test_embedded_node_adds_no_tables_or_migrations_to_project(made: Path) -> None:
    assert "OK" in manage(made, "test")
    assert "no issues" in manage(made, "check")
    assert "No changes detected" in manage(made, "makemigrations", "--check")
    with closing(sqlite3.connect(made / "db.sqlite3")) as database:
        tables = {name for (name,) in database.execute("SELECT name FROM sqlite_master")}
    assert not {name for name in tables if name.startswith("gossip_")}


@pytest.mark.full
def test_django_commands_do_not_create_data_directory(made: Path, tmp_path: Path) -> None:
    """These commands also run during image builds, where the project may have no write access."""
    unborn = {"GOSSIP_DATA_DIR": str(tmp_path / "node"), "PUBLIC_URL": "/static"}
    for command in ("check", "migrate", "makemigrations --check", "dumpdata", "test"):
        assert "Warning" not in manage(made, *command.split(), **unborn)
    assert not (tmp_path / "node").exists()


@pytest.mark.full
def test_gossip_commands_work_in_example_project(made: Path, tmp_path: Path) -> None:
    site = Instance(free_port(), made, Server.DAPHNE)
    require_token(site)
    its = {"GOSSIP_DATA_DIR": str(site.data_dir)}
    site.start()
    try:
        site.wait_ready()
        manage(made, "shell", "-c", "from catalogue import flags; flags.switch('x', True)", **its)
        [me] = site.client.get("/cluster/gossip/peers").json["peers"]
        assert manage(made, "gossip", "keys", **its).startswith(f"none\tactive\t{me['nodeId']}\t")
        manage(made, "gossip", "backup", str(tmp_path / "backup"), **its)
    finally:
        site.stop()
    backup = {"GOSSIP_DATA_DIR": str(tmp_path / "backup")}
    fresh = {"GOSSIP_DATA_DIR": str(tmp_path / "fresh")}
    assert me["nodeId"] in manage(made, "gossip", "identity", **backup)
    manage(made, "gossip", "export", str(tmp_path / "state.jsonl"), **backup)
    manage(made, "gossip", "import", str(tmp_path / "state.jsonl"), **fresh)
    assert '"flags/x"' in manage(made, "gossip", "export", "-", **fresh)


@pytest.mark.full
def test_site_process_uses_separate_rungossip_node(made: Path) -> None:
    """Under WSGI, the processes of the site find the node by its data directory."""
    port = free_port()
    node = Instance(port, made, Server.RUNSERVER, {"PORT": str(port)})
    node.command = lambda: [sys.executable, str(made / "manage.py"), "rungossip"]
    node.start()
    try:
        eventually(node.client.is_ready)
        data = {"GOSSIP_DATA_DIR": str(node.data_dir)}
        manage(made, "shell", "-c", "from catalogue import flags; flags.switch('x', True)", **data)
        assert node.client.read("flags/x").json["data"] is True
        assert b"gossipnode" in node.client.get("/").body
    finally:
        node.stop()
