"""The django-constance backend, with the settings that the manual shows."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any

import pytest
from constance import codecs, signals, utils
from constance import settings as constance_settings
from constance.base import Config
from django.core.cache import caches
from django.core.checks import run_checks
from django.db.models import TextChoices
from django.utils.safestring import mark_safe
from pytest_django import Settings
from structlog.testing import capture_logs

from gossip import checks, services
from gossip.signals import entry_changed
from gossip.testing import memory_node
from tests.support.clients.raw_sockets import listens
from tests.support.docs.manual import python_files
from tests.support.network.ports import free_port
from tests.support.nodes import earlier_releases
from tests.support.sites.temporary_projects import Project
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

(MANUAL,) = python_files("docs/django/constance.md", "settings.py")
LOCAL = {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}
VALUES = {
    "PRICE": (Decimal("1.00"), Decimal("19.990")),
    "DAY": (date(2020, 1, 1), date(2024, 2, 29)),
    "START": (datetime(2020, 1, 1, tzinfo=UTC), datetime(2024, 2, 29, 1, 2, 3, 4, UTC)),
    "OPENS": (time(9), time(10, 30)),
    "DELAY": (timedelta(1), timedelta(hours=1.5)),
    "OPEN": (True, False),
    "LARGE": (1, 2**70),
    "WHOLE": (0.5, 2.0),
    "STEPS": ([], [Decimal("0.1"), {"until": date(2025, 1, 1)}]),
    "NOTE": (None, "Grüße"),
    "TITLE": ("Shop", '{"__type__": "looks encoded"}'),
}
"""For each constance setting, its default and a different value."""


@pytest.fixture
def config(settings: Settings, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The constance `config` object, in a site that has no `GossipCache` configured."""
    manual: dict[str, Any] = {}
    exec(MANUAL, manual)
    settings.CACHES = {"default": LOCAL}
    settings.CONSTANCE_CONFIG = {key: (default, "") for key, (default, _) in VALUES.items()}
    # Patch constance's copy of the settings too, because it reads them at import time.
    monkeypatch.setattr(constance_settings, "CONFIG", settings.CONSTANCE_CONFIG)
    monkeypatch.setattr(constance_settings, "BACKEND", manual["CONSTANCE_BACKEND"])
    monkeypatch.setattr(utils, "config", Config())
    with memory_node():
        yield utils.config


def test_values_round_trip_with_original_types(config: Any) -> None:
    for key, (_, value) in VALUES.items():
        setattr(config, key, value)
        assert repr(getattr(Config(), key)) == repr(value)
    # The constance admin displays the result of `get_values()`.
    assert utils.get_values() == {key: value for key, (_, value) in VALUES.items()}
    assert {it.key for it in services.entries()} == {f"constance/{key}" for key in VALUES}
    config.NOTE = 1, 2
    assert config.NOTE == [1, 2]
    config.NOTE = None
    assert config.NOTE is None


@pytest.mark.parametrize(
    ("key", "value", "stored"),
    [
        ("OPEN", False, False),
        ("LARGE", 0, 0),
        ("WHOLE", 0.0, 0),
        ("WHOLE", 0.25, 0.25),
        ("TITLE", "", ""),
        ("TITLE", "false", "false"),
        ("TITLE", mark_safe("Sale"), "Sale"),
        ("STEPS", (1, {"b": None, "a": "x"}), [1, {"b": None, "a": "x"}]),
    ],
)
def test_other_clients_read_setting_as_plain_json(config, key, value, stored):
    setattr(config, key, value)
    assert repr(services.get_value(f"constance/{key}")) == repr(stored)
    assert repr(getattr(config, key)) == repr(codecs.loads(codecs.dumps(value)))


@pytest.mark.parametrize("key", ["OPEN", "WHOLE", "TITLE", "NOTE"])
def test_value_keeps_its_type_whatever_the_default(config, key):
    for value in "false", "", 2, 2.0, -0.0, 2.0**60, 2**60 + 1, [1.0], float("inf"), "a\udc80":
        setattr(config, key, value)
        assert repr(getattr(config, key)) == repr(value)


def test_documented_script_converts_old_values_without_storing_defaults(config, monkeypatch):
    old = {"OPEN": False, "WHOLE": 2.0, "PRICE": Decimal("2.50"), "NOTE": None, "LARGE": None}
    for key, value in old.items():
        services.set(f"constance/{key}", codecs.dumps(value))
    before = repr(utils.get_values())
    assert (False, Decimal("2.50")) == (config.OPEN, config.PRICE)
    monkeypatch.setattr("constance.config", config)
    (script,) = python_files("docs/django/constance.md", "convert.py")
    for _ in range(2):
        exec(script, {})
        stored = {it.key.removeprefix("constance/"): it.data for it in services.entries()}
        assert stored == old | {"PRICE": codecs.dumps(old["PRICE"])}
        assert repr(utils.get_values()) == before


def test_reading_unset_setting_does_not_store_default(config: Any) -> None:
    for key, (default, _) in VALUES.items():
        assert getattr(config, key) == default
    assert list(services.slices(tombstones=True)) == []


def test_assigning_none_to_unset_setting_stores_tombstone(config: Any) -> None:
    assert config.NOTE is None
    config.NOTE = None
    [[tombstone]] = services.slices(tombstones=True)
    assert (tombstone.key, tombstone.deleted) == ("constance/NOTE", True)


async def test_async_assignment_of_none_stores_tombstone_but_read_does_not(config: Any) -> None:
    assert await config.NOTE is None
    assert (await services.aoverview()).total == 0
    await config.aset("NOTE", None)
    assert (await services.aoverview()).total == 1


def test_value_that_arrives_during_read_of_unset_setting_survives(
    config: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    get = config._backend.get

    def get_and_receive(key: str) -> object:
        monkeypatch.setattr(config._backend, "get", get)
        value = get(key)
        services.set("constance/NOTE", "from another node")
        return value

    monkeypatch.setattr(config._backend, "get", get_and_receive)
    assert config.NOTE is None
    assert config.NOTE == "from another node"


@dataclass
class Mailing:
    recipients: list


@pytest.mark.parametrize(
    "read",
    [lambda config: config.STEPS, lambda _: utils.get_values()["STEPS"]],
    ids=["attribute", "get_values"],
)
@pytest.mark.parametrize(
    ("wrap", "unwrap"),
    [
        (lambda items: items, lambda value: value),
        (lambda items: {"to": items}, lambda value: value["to"]),
        (lambda items: (items,), lambda value: value[0]),
        (Mailing, lambda value: value.recipients),
    ],
    ids=["list", "dict", "tuple", "dataclass"],
)
def test_modifying_returned_default_does_not_affect_later_reads(
    config, settings, read, wrap, unwrap
):
    settings.CONSTANCE_CONFIG["STEPS"] = (wrap(["sales"]), "")
    unwrap(read(config)).append("customer")
    assert config.STEPS == utils.get_values()["STEPS"] == wrap(["sales"])
    assert list(services.entries()) == []


def test_modifying_returned_plain_json_does_not_affect_later_reads(config):
    services.set("constance/STEPS", ["sales"])
    config.STEPS.append("customer")
    assert config.STEPS == ["sales"]


@pytest.mark.parametrize("text", ["я" * 60_000, "😀" * 30_000], ids=["russian", "emoji"])
def test_long_non_ascii_text_is_saved(config, text):
    config.TITLE = text
    assert text == config.TITLE


def test_oversized_value_raises_error_naming_setting_and_keeps_old_value(config):
    config.TITLE = "Sale"
    with pytest.raises(services.EntryFault, match=r"constance/TITLE .* 128 KiB") as raised:
        config.TITLE = "я" * 70_000
    assert (raised.value.reason, config.TITLE) == ("value-size", "Sale")


@pytest.mark.parametrize("value", [{"__type__": "step"}, [{"__value__": 1}], timedelta.max])
def test_value_that_constance_cannot_decode_is_rejected_and_keeps_old_value(config, value):
    config.STEPS = [1]
    with pytest.raises(services.EntryFault, match=r"constance/STEPS .* read it back"):
        config.STEPS = value
    assert config.STEPS == [1]


async def test_amget_reads_setting_that_was_removed_from_configuration(config, settings):
    await config.aset("PRICE", Decimal(2))
    del settings.CONSTANCE_CONFIG["PRICE"]
    assert await config.amget(["PRICE", "UNKNOWN"]) == {"PRICE": Decimal(2)}


async def test_amget_rejects_single_name_instead_of_list(config):
    with pytest.raises(services.EntryFault) as raised:
        await config.amget("PRICE")
    assert raised.value.reason == "key"


@pytest.mark.parametrize(
    "text",
    [
        mark_safe("TITLE"),
        Enum("Name", {"FIRST": "TITLE"}, type=str).FIRST,
        TextChoices("Name", {"FIRST": "TITLE"}).FIRST,
    ],
    ids=["SafeString", "Enum", "TextChoices"],
)
async def test_string_subclass_works_as_name_and_value(config, text):
    await config.aset(text, text)
    assert await config.amget([text]) == {"TITLE": "TITLE"}
    assert type(await config.TITLE) is str
    assert await services.aget("constance/TITLE") is not None


async def test_async_api_reads_writes_and_sends_config_updated_signal(config: Any) -> None:
    updates = []

    def note(key: str, old_value: object, new_value: object, **_: object) -> None:
        updates.append((key, old_value, new_value))

    signals.config_updated.connect(note)
    await config.aset("PRICE", Decimal("2.50"))
    assert await config.PRICE == Decimal("2.50")
    assert await config.amget(["PRICE", "OPEN"]) == {"PRICE": Decimal("2.50"), "OPEN": True}
    assert updates == [("PRICE", Decimal("1.00"), Decimal("2.50"))]


def test_backend_uses_key_prefix_but_ignores_timeout_from_cache_settings(
    config: Any, settings: Settings
) -> None:
    ours = {"BACKEND": "gossip.cache.GossipCache", "KEY_PREFIX": "shop", "TIMEOUT": 1}
    settings.CACHES = {"default": LOCAL, "gossip": ours}
    caches["gossip"].set("constance/PRICE", codecs.dumps(Decimal(2)), None)
    assert Decimal(2) == config.PRICE
    config.OPEN = False
    entry = services.get("shop/constance/OPEN")
    assert entry is not None
    assert (entry.data, entry.expires_at) == (False, None)


@pytest.mark.parametrize(
    ("key", "stored", "read"),
    [
        ("OPEN", False, False),
        ("OPEN", "false", False),
        ("OPEN", None, True),
        ("LARGE", 0, 0),
        ("STEPS", [1, {"__type__": 2}], [1, {"__type__": 2}]),
        ("TITLE", "", ""),
        ("TITLE", "12", "12"),
        ("NOTE", "Closed today", "Closed today"),
    ],
)
def test_plain_json_value_is_readable_and_not_rewritten(
    config: Any, key: str, stored: object, read: object
) -> None:
    entry = services.set(f"constance/{key}", stored)
    assert repr(getattr(config, key)) == repr(utils.get_values()[key]) == repr(read)
    assert services.get(entry.key) == entry


@pytest.mark.parametrize(
    ("key", "stored"),
    [
        ("OPEN", "off"),
        ("PRICE", '{"__type__": "decimal", "__value__": "much"}'),
        ("DAY", '{"__type__": "date", "__value__": 7}'),
        ("TITLE", '{"__type__": "unknown", "__value__": 1}'),
        ("NOTE", '{"__type__": "default", "__val'),
        pytest.param("STEPS", "[" * 50_000, id="deep"),
    ],
)
def test_undecodable_value_returns_default_and_logs_one_error(
    config: Any, key: str, stored: str
) -> None:
    entry = services.set(f"constance/{key}", stored)
    default, other = VALUES[key]
    with capture_logs() as logs:
        assert getattr(config, key) == utils.get_values()[key] == default
    assert [(it["event"], it["log_level"], it["key"]) for it in logs] == [
        ("constance_undecodable", "error", entry.key)
    ]
    assert services.get(entry.key) == entry
    setattr(config, key, other)
    assert getattr(config, key) == other


@pytest.fixture
def manual_receiver(config: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Connect the manual's `entry_changed` receiver, which prints the setting that changed."""
    monkeypatch.setattr("constance.config", config)
    (source,) = python_files("docs/django/constance.md", "receivers.py")
    module: dict[str, Any] = {}
    exec(source, module)
    yield
    entry_changed.disconnect(module["print_setting"])


def send_entry_changed(entry: services.Entry) -> None:
    """Send the signal for an entry, because the in-memory node doesn't send signals."""
    entry_changed.send(sender=None, key=entry.key, entry=entry)


@pytest.mark.usefixtures("manual_receiver")
@pytest.mark.parametrize("prefix", ["", "shop"])
def test_manual_receiver_prints_decoded_value_and_default_after_delete(
    config, settings, capsys, prefix
):
    if prefix:
        ours = {"BACKEND": "gossip.cache.GossipCache", "KEY_PREFIX": prefix}
        settings.CACHES = {"default": LOCAL, "gossip": ours}
    config.OPEN = False
    (saved,) = services.entries()
    assert saved.key.startswith(prefix)
    assert saved.data is False
    send_entry_changed(saved)
    assert capsys.readouterr().out == "OPEN False\n"
    send_entry_changed(services.delete(saved.key))
    assert capsys.readouterr().out == "OPEN True\n"
    send_entry_changed(services.set(saved.key, False))
    assert capsys.readouterr().out == "OPEN False\n"


@pytest.mark.usefixtures("manual_receiver")
@pytest.mark.parametrize("key", ["constance/REMOVED", "flags/OPEN", "OPEN"])
def test_manual_receiver_ignores_key_that_is_not_a_setting(capsys, key):
    send_entry_changed(services.set(key, True))
    assert capsys.readouterr().out == ""


AT_IMPORT = "from constance import config\nprint(__name__, 'has', config.ROWS, flush=True)\n"
COMMAND = """
from django.core.management import BaseCommand
class Command(BaseCommand):
    def add_arguments(self, parser):
        parser.add_argument("--rows", default=config.ROWS)
    def handle(self, **options):
        import shop.task
"""
MIGRATION = "from django.db import migrations\nclass Migration(migrations.Migration): ...\n"
FILES = {
    "settings.py": MANUAL + 'CONSTANCE_CONFIG = {"ROWS": (20, "on a page")}',
    "models.py": AT_IMPORT,
    "urls.py": AT_IMPORT,
    "task.py": AT_IMPORT,
    "management/commands/work.py": AT_IMPORT + COMMAND,
    "migrations/__init__.py": "",
    "migrations/0001_initial.py": AT_IMPORT + MIGRATION,
}
"""The files of a site whose modules read a constance setting at import time."""


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Project]:
    yield (machine := Project(tmp_path, FILES))
    machine.kill()


def assert_only_loading_commands_get_the_default(machine: Project, error: str) -> None:
    code, output = machine.python("-m", "django", "migrate")
    assert code == 0, output
    assert output.count("has 20") == output.count("constance_default") == 3
    code, output = machine.python("-m", "django", "work")
    assert "commands.work has 20" in output
    assert "shop.task has" not in output
    assert f"{error}: " in output
    # Load the site as a WSGI server or a task queue would, outside a management command.
    code, output = machine.python("-c", "import django; django.setup()")
    assert f"{error}: " in output
    # The exception may be followed by a note with advice.
    assert "WhilePreparing: " in "\n".join(output.splitlines()[-2:])


GUARDED = {
    "__init__.py": """
def guarded(*_):
    from constance import config
    from django.db import OperationalError
    try:
        return config.ROWS
    except OperationalError as error:
        print("guarded", type(error).__mro__[1].__name__, str(error)[:7])
""",
    "apps.py": """
from django.apps import AppConfig
from shop import guarded
class Shop(AppConfig):
    name, ready = "shop", guarded
""",
    "late.py": "from shop import guarded\nguarded()",
    "migrations/__init__.py": "",
    "migrations/0001_initial.py": """
from django.db import migrations
from shop import guarded
class Migration(migrations.Migration):
    operations = [migrations.RunPython(guarded)]
""",
}
PREPARES_AND_WORKS = """
import django
django.setup()
import shop.late
from django.core.management import call_command
call_command("migrate", verbosity=0)
exec("shop.guarded()", {"shop": shop})
"""


def test_missing_node_raises_operational_error_only_during_startup_and_migrations(
    tmp_path: Path,
) -> None:
    project = Project(tmp_path, GUARDED | {"settings.py": FILES["settings.py"]})
    _, output = project.python("-c", PREPARES_AND_WORKS)
    assert output.count("guarded NoEngine no node") == output.count("constance_default") == 3
    error = output.splitlines()[-1]
    assert error.startswith("gossip.services.dispatch.NoEngine: ")
    assert "manage.py rungossip" in error


@pytest.mark.parametrize(
    ("version", "found"),
    [("3.1.0", 1), ("4.0.2", 1), ("4.3.0", 1), ("4.3.1", 0), ("4.10.0.dev1", 0)],
)
def test_system_check_reports_outdated_constance_version(
    settings: Settings, monkeypatch: pytest.MonkeyPatch, version: str, found: int
) -> None:
    monkeypatch.setattr(checks.metadata, "version", lambda _: version)
    assert checks.old_constance() == []
    settings.CONSTANCE_BACKEND = "gossip.constance.GossipBackend"
    errors = [it for it in run_checks() if it.id == "gossip.E005" and version in it.msg]
    assert len(errors) == found


def test_import_time_read_does_not_break_commands_before_node_has_ever_run(
    machine: Project,
) -> None:
    assert_only_loading_commands_get_the_default(machine, "NoEngine")
    machine.bring_up()
    assert machine.stop() == 0
    # The node's database now exists and shows that the setting is unset, so the read returns the
    # default without a warning, even while the models load.
    code, output = machine.python("-c", "import django; django.setup()")
    assert (code, output.count("has 20"), output.count("constance_default")) == (0, 1, 0), output
    machine.bring_up()
    machine.client.set("constance/ROWS", 50)
    assert machine.python("-m", "django", "work")[1].count("has 50") == 4
    assert machine.stop() == 0


@pytest.mark.full
def test_import_time_read_does_not_break_commands_while_node_waits_for_cluster(
    machine: Project,
) -> None:
    silent = f"ws://127.0.0.1:{free_port()}/ws"
    machine.settings |= {"GOSSIP_BOOTSTRAP_PEERS": silent, "GOSSIP_FOUND_AFTER": "never"}
    machine.start()
    eventually(lambda: listens(machine.port) and "provisional" in str(machine.client.health()))
    assert_only_loading_commands_get_the_default(machine, "Unsure")
    machine.stop()
    assert_only_loading_commands_get_the_default(machine, "Unavailable")
    machine.start()
    eventually(lambda: listens(machine.port))


@pytest.mark.parametrize("number", [2, 2.0])
def test_frozendict_is_read_back_as_dictionary(config, number):
    config.STEPS = frozendict(a=number)
    assert repr(config.STEPS) == repr({"a": number})


SETTINGS = """
INSTALLED_APPS += ["constance"]
CONSTANCE_BACKEND = "gossip.constance.GossipBackend"
CONSTANCE_CONFIG = {f"VALUE_{number}": ("default", "") for number in range(100)}
"""
GENERATE = """
import django, random
django.setup()
import gossip
from constance import codecs, config
from tests.support.sites.constance_comparison import FRAGMENTS, GENERATORS
rng = random.Random(0)
values = [*FRAGMENTS, "".join(FRAGMENTS)]
values += [make(rng) for kind, make in GENERATORS.items() if kind != "NONE" for _ in range(5)]
print(gossip.__file__)
"""
WRITE = """
for number, value in enumerate(values):
    setattr(config, f"VALUE_{number}", value)
"""
READ = """
for number, value in enumerate(values):
    found = getattr(config, f"VALUE_{number}")
    assert repr(found) == repr(codecs.loads(codecs.dumps(value))), ascii((found, value))
"""


@pytest.fixture
def site(tmp_path):
    site = Project(tmp_path / "site", {"settings.py": SETTINGS})
    with site:
        yield site


def test_generated_operations_give_same_results_as_database_backend(site):
    code, output = site.python("-m", "django", "migrate")
    assert code == 0, output
    code, output = site.python("-m", "tests.support.sites.constance_comparison", "3", "100")
    assert code == 0, output
    assert "compared 300 operations" in output


@pytest.mark.full
@pytest.mark.parametrize(
    ("old_step", "new_step"), [(WRITE, READ), (READ, WRITE)], ids=["old", "new"]
)
def test_values_written_by_one_release_are_read_by_other(tmp_path, old_step, new_step):
    # Release 0.7.0 escapes every non-ASCII character in a setting.
    old = earlier_releases.checkout(tmp_path / "old", "0.7.0")
    site = Project(tmp_path / "site", {"settings.py": SETTINGS})
    for step in WRITE, READ:
        # The writer needs a node of its own release. Its data then outlives that node.
        earlier_releases.run_from(site, old if step is old_step is WRITE else None)
        prefix = "" if step is new_step else f"import sys; sys.path.insert(0, {str(old)!r})"
        with site:
            code, output = site.python("-c", prefix + GENERATE + step)
        assert code == 0, output
        assert (str(old) in output) == (step is old_step)
