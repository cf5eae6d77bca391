"""Under each test runner, a site's tests use an in-memory node, even while its real node runs."""

from collections.abc import Iterator

import pytest

from tests.support.marks import mostly_full
from tests.support.sites.temporary_projects import Project

pytestmark = pytest.mark.slow

SETTINGS = """
DEBUG = True
DATABASES["default"]["TEST"] = {"NAME": str(BASE_DIR / "test.db")}
ASGI_APPLICATION = "shop.asgi.application"
CONSTANCE_BACKEND, CONSTANCE_CONFIG = "gossip.constance.GossipBackend", {"ROWS": (1, "")}
"""
URLS = """
from django.http import JsonResponse
from django.urls import path
from gossip import services

def write(request):
    services.set("view", 1)
    return JsonResponse([entry.key for entry in services.entries()], safe=False)

urlpatterns = [path("write", write)]
"""
ASGI = """
from django.core.asgi import get_asgi_application
import gossip
application = gossip.embed(get_asgi_application())
"""
MIGRATION = """
from django.db import migrations
from gossip import services
class Migration(migrations.Migration):
    operations = [migrations.RunPython(lambda *_: services.set("migrated", 1))]
"""
CASES = '''
import unittest, urllib.request
from constance import config
from constance.test import override_config
from django.test import LiveServerTestCase, SimpleTestCase, TestCase
from gossip import services
from gossip.cache import GossipCache
from gossip.testing import override_entries

def keys():
    return {entry.key for entry in services.entries()} - {"migrated"}

def twice(case):
    """The second test fails if it finds what the first has written."""
    case.test_again = case.test_it
    return case

@twice
class Writes(TestCase):
    def test_it(self):
        assert (keys(), config.ROWS, services.members()) == (set(), 1, [])
        assert GossipCache("", {}).get_or_set("cached", 3) == 3
        config.ROWS = 2
        assert (keys(), config.ROWS) == ({"cached", "constance/ROWS"}, 2)

@twice
class SetUp(TestCase):
    @classmethod
    def setUpTestData(cls):
        services.set("class", 1)
    def setUp(self):
        self.addCleanup(services.delete, "test")
        services.set("test", 1, if_absent=True)
    def tearDown(self):
        services.set("late", 1)
    def test_it(self):
        assert keys() == {"class", "test"}
        services.delete("class")

@twice
class Coroutine(SimpleTestCase):
    async def test_it(self):
        assert await services.aget("a") is None
        await services.aset("a", 1)
        assert services.get("a").data == 1

@twice
class Live(LiveServerTestCase):
    def test_it(self):
        assert keys() == set()
        urllib.request.urlopen(self.live_server_url + "/write").close()
        assert keys() == {"view"}

@twice
class Nested(SimpleTestCase):
    def test_it(self):
        services.set("outer", 1, if_absent=True)
        with override_entries({"inner": 1}):
            assert keys() == {"outer", "inner"}
            services.delete("outer")
        assert keys() == {"outer"}

@override_entries({"given": 1})
@twice
class Overridden(TestCase):
    def test_it(self):
        assert keys() == {"given"}
        services.set("more", 1)

@override_config(ROWS=6)
@twice
class Constance(TestCase):
    def test_it(self):
        assert config.ROWS == 6
        with override_config(ROWS=7):
            assert config.ROWS == 7

@twice
class Zero(unittest.TestCase):
    def test_it(self):
        assert keys() == set()
'''
MODULE = """
import unittest
from gossip import services
from shop.test_cases import keys

def setUpModule():
    services.set("module", 1)

class Tests(unittest.TestCase):
    def test_it(self):
        assert keys() == {"module"}
"""
FUNCTIONS = """
import pytest
from constance import config
from gossip import services
from shop.test_cases import keys

@pytest.fixture(scope="module", autouse=True)
def of_module():
    services.set("module", 1)

@pytest.fixture
def writes_late():
    yield
    services.set("late", 1)

@pytest.mark.parametrize("turn", range(2))
def test_writes(writes_late, turn):
    assert keys() == {"module"}
    services.set("test", 1)

@pytest.mark.override_config(ROWS=3)
def test_marker():
    assert config.ROWS == 3

def test_fixture(gossip):
    assert keys() == {"module"}

@pytest.fixture(scope="session")
def of_session():
    services.set("migrated", "by a fixture")

def test_a_late_fixture_of_the_session(of_session):
    services.set("test", 1)
"""
NEXT_MODULE = """
from gossip import services
def test_that_fixture_outlasts_the_module():
    assert [entry.data for entry in services.entries()] == ["by a fixture"]
"""
MIGRATED = """
import multiprocessing
from django.test import TestCase
from gossip import services
# Only a forked worker inherits the keys that a migration wrote.
multiprocessing.set_start_method("fork", force=True)
class First(TestCase):
    def test_it(self):
        assert services.get("migrated")
class Second(First): ...
"""
CHANNELS = """
import json, multiprocessing, os, urllib.request
from channels.testing import ChannelsLiveServerTestCase
multiprocessing.set_start_method(os.environ["START_METHOD"], force=True)

class Tests(ChannelsLiveServerTestCase):
    def test_it(self):
        with urllib.request.urlopen(self.live_server_url + "/write") as page:
            assert set(json.load(page)) - {"migrated"} == {"view"}
"""
OWN_RUNNER = """
import sys, django
from django.conf import settings
from django.test.runner import DiscoverRunner

class Runner(DiscoverRunner):
    def setup_test_environment(self, **options):
        super().setup_test_environment(**options)
        settings.ALLOWED_HOSTS = ["*"]

if __name__ == "__main__":
    django.setup()
    sys.exit(Runner().run_tests(sys.argv[1:] or ["shop"]))
"""
PYTEST = "-m pytest -q -p gossip.testing_plugin -p no:schemathesis -p no:cacheprovider"
RUNNERS = {
    "-m django test": "Ran 17 tests",
    f"{PYTEST} shop/functions.py shop/next.py shop/test_cases.py": "22 passed",
    "-m shop.own_runner": "Ran 17 tests",
    "-m django test --reverse": "Ran 17 tests",
    "-m django test --parallel 2": "Ran 17 tests",
    "-m django test --parallel 2 shop.migrated": "Ran 2 tests",
    f"{PYTEST} -n 2 shop/functions.py shop/test_cases.py": "21 passed",
}


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    """A project whose real node is running, with a value that its tests must not see or change."""
    files = {
        "settings.py": SETTINGS,
        "urls.py": URLS,
        "asgi.py": ASGI,
        "migrations/__init__.py": "",
        "migrations/0001_initial.py": MIGRATION,
        "test_a_module.py": MODULE,
        "test_cases.py": CASES,
        "functions.py": FUNCTIONS,
        "next.py": NEXT_MODULE,
        "migrated.py": MIGRATED,
        "live_channels.py": CHANNELS,
        "own_runner.py": OWN_RUNNER,
        "plain.py": PLAIN,
        "wide.py": WIDE_SCOPES,
        "repeated.py": REPEATED,
        "browser.py": BROWSER,
        "frozen.py": FROZEN,
        "jobs.py": JOBS,
        "pools.py": POOLS,
        "ide.py": IDE,
        "program.py": PROGRAM,
        "starts_program.py": STARTS_PROGRAM,
    }
    directory = tmp_path_factory.mktemp("project")
    # Create an empty config, so that pytest doesn't use this project's from a parent directory.
    (directory / "pytest.ini").touch()
    with Project(directory, files) as made:
        made.client.set("constance/ROWS", 99)
        yield made


def assert_passes(project: Project, line: str, passed: str) -> None:
    code, output = project.python(*line.split())
    assert code == 0, output
    assert passed in output, output
    assert project.client.data() == {"constance/ROWS": 99}


@pytest.mark.parametrize("line", mostly_full(RUNNERS, quick=3))
def test_writes_are_isolated_between_tests_under_each_runner(project: Project, line: str) -> None:
    assert_passes(project, line, RUNNERS[line])


PLAIN = """
import unittest, django
django.setup()
from gossip import services
AT_IMPORT = services.get("constance/ROWS")

class Tests(unittest.TestCase):
    def test_it(self):
        assert AT_IMPORT is services.get("written") is None
        services.set("written", 1)
    test_again = test_it
"""


@pytest.mark.parametrize(
    ("line", "passed"),
    [
        ("-m unittest shop.plain", "Ran 2 tests"),
        (f"{PYTEST} -p no:django shop/plain.py", "2 passed"),
        ("-m pytest -p no:schemathesis -p no:django -p no:gossip shop/plain.py", "2 passed"),
        pytest.param(
            f"{PYTEST} -p no:django -n 1 shop/plain.py", "2 passed", marks=pytest.mark.full
        ),
    ],
)
def test_unittest_and_plain_pytest_use_memory_node(project: Project, line, passed) -> None:
    assert_passes(project, line, passed)


@pytest.mark.parametrize("method", mostly_full(["spawn", "fork"]))
def test_channels_live_server_uses_memory_node(project: Project, method: str) -> None:
    project.settings["START_METHOD"] = method
    assert_passes(project, f"{PYTEST} shop/live_channels.py", "1 passed")


JOBS = """
import django
django.setup()
from gossip import services
AT_IMPORT = services.get_value("constance/ROWS")

def job():
    seen = services.get_value("constance/ROWS")
    services.set("constance/ROWS", 1)
    return AT_IMPORT, seen
"""
POOLS = """
import multiprocessing, unittest
from concurrent.futures import ProcessPoolExecutor

def job():
    from shop import jobs
    return jobs.job()

def in_pool(method, function, *arguments):
    with ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
        return pool.submit(function, *arguments).result()

class Tests(unittest.TestCase):
    def test_it(self):
        assert in_pool("forkserver", job) == (None, None)
        assert in_pool("spawn", in_pool, "forkserver", job) == (None, None)
"""
IDE = """
import sys, pytest
if __name__ == "__main__":
    sys.exit(pytest.main(sys.argv[1:]))
"""
PROGRAM = """
import django
from shop.pools import in_pool

def read():
    django.setup()
    from gossip import services
    return services.get_value("constance/ROWS")

if __name__ == "__main__":
    print("read", read(), in_pool("spawn", read))
"""
STARTS_PROGRAM = """
import subprocess, sys

def test_it():
    assert b"read 99 99" in subprocess.check_output([sys.executable, "-m", "shop.program"])
"""
POOL_RUNNERS = {
    f"{PYTEST} -n 1 shop/pools.py": "1 passed",
    f"{PYTEST} -n 1 -p no:django shop/pools.py": "1 passed",
    f"{PYTEST.replace('pytest', 'shop.ide')} shop/pools.py": "1 passed",
    f"{PYTEST} shop/pools.py": "1 passed",
    "-m django test shop.pools": "Ran 1 test",
    "-m shop.own_runner shop.pools": "Ran 1 test",
}


@pytest.mark.parametrize("line", mostly_full(POOL_RUNNERS))
def test_process_pool_started_by_test_uses_memory_node(project: Project, line: str) -> None:
    assert_passes(project, line, POOL_RUNNERS[line])


def test_program_started_by_test_and_its_workers_use_real_node(project: Project) -> None:
    assert_passes(project, f"{PYTEST} -n 1 shop/starts_program.py", "1 passed")


@pytest.mark.parametrize("runner", mostly_full(["-m django test shop.early", PYTEST]))
def test_import_time_reads_under_test_runner_do_not_see_real_node(
    project: Project, runner: str, tmp_path
) -> None:
    early = "import unittest\nfrom shop.models import ROWS\nclass Tests(unittest.TestCase):\n"
    files = {
        "models.py": "from gossip import services\nROWS = services.get('constance/ROWS')",
        "early.py": f"{early}    def test_it(self): assert ROWS is None",
    }
    (tmp_path / "pytest.ini").write_text("[pytest]\npython_files = early.py")
    other = Project(tmp_path, files)
    other.data_dir = project.data_dir
    code, output = other.python(*runner.split())
    assert code == 0, output


def test_importing_test_modules_in_shell_does_not_activate_memory_node(project: Project) -> None:
    with project.shell() as shell:
        seen = shell("""
import daphne.testing, django.test.runner, pytest
from django.core.mail.backends.locmem import EmailBackend
settings.ALLOWED_HOSTS.append("testserver"), EmailBackend()
value("constance/ROWS")
""")
    assert seen == 99


def test_django_private_test_state_attribute_still_exists() -> None:
    """We detect test runs by this private attribute of Django.

    Without it, tests under a runner other than Django's own can't use the node.
    """
    from django.test import utils

    assert hasattr(utils._TestState, "saved_data")


@pytest.mark.parametrize("name", ["_TestState", "saved_data"])
def test_custom_runner_cannot_write_if_django_renames_test_state(project: Project, name) -> None:
    with project.shell() as shell:
        refusal, stored = shell(f"""
import inspect
from django.core.exceptions import ImproperlyConfigured
from django.test import utils
del utils._TestState
exec(inspect.getsource(utils).replace({name!r}, "renamed"), vars(utils))
utils.setup_test_environment()
refusal = ""
try:
    services.set("constance/ROWS", 1)
except ImproperlyConfigured as error:
    refusal = str(error)
utils.teardown_test_environment()
[refusal, value("constance/ROWS")]
""")
    assert stored == 99
    assert "manage.py test" in refusal


REPEATED = """
import pytest
from _pytest.runner import runtestprotocol
from gossip import services

def pytest_runtest_protocol(item, nextitem):
    "What pytest-rerunfailures does with a test that fails once."
    runtestprotocol(item, nextitem=item.parent, log=False)
    runtestprotocol(item, nextitem=nextitem)
    return True

@pytest.fixture(scope="module")
def of_module():
    services.set("module", 1, if_absent=True)

@pytest.fixture
def of_test():
    services.set("fixture", 1, if_absent=True)

def test_it(of_module, of_test):
    assert services.get("module") and services.get("fixture")
    services.set("test", 1, if_absent=True)
"""


def test_rerun_test_does_not_see_writes_from_first_attempt(project: Project) -> None:
    assert_passes(project, f"{PYTEST} -p shop.repeated shop/repeated.py", "1 passed")


WIDE_SCOPES = """
import pytest
from django.test import TestCase
from gossip import services
from gossip.testing import override_entries

class Coroutines(TestCase):
    @classmethod
    def setUpTestData(cls):
        services.set("class", 1)
    async def test_1(self):
        assert await services.aget("class")
    def test_2(self):
        assert services.get("class")

@pytest.fixture(scope="class")
def sale():
    with override_entries({"sale": True}) as node:
        yield node

@pytest.mark.parametrize("turn", range(2))
class TestSale:
    def test_writes(self, sale, turn):
        assert (services.get("sale").data, services.members()) == (True, [])
        sale.set_member("other")
        services.set("sale", False)
    def test_nests(self, sale, turn):
        with override_entries({"inner": 1}):
            assert services.get("sale").data is True
        assert services.get("inner") is None
        services.delete("sale")

def test_later():
    assert services.get("sale") is None
"""
BROWSER = """
import os
from django.test import LiveServerTestCase
from playwright.sync_api import sync_playwright
from gossip import services
os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "1"

class Pages(LiveServerTestCase):
    def test_it(self):
        assert services.get("view") is None
        with sync_playwright() as playwright:
            assert playwright.request.new_context().get(self.live_server_url + "/write").ok
        assert services.get("view")
    test_again = test_it
"""
FROZEN = """
import time, unittest
from datetime import UTC, datetime, timedelta
from freezegun import freeze_time
from gossip import services

class Frozen(unittest.TestCase):
    def test_it(self):
        services.set("k", 1, ttl=3600)
        with freeze_time(datetime.now(UTC) + timedelta(seconds=60)):
            # The node looks for expired keys once a second.
            time.sleep(1.5)
            assert services.get("k")
        with freeze_time(datetime.now(UTC) + timedelta(hours=2)):
            assert services.get("k") is None
"""
WITHOUT_PLUGIN = PYTEST.replace("-p gossip.testing_plugin", "")


@pytest.mark.parametrize(
    ("line", "passed"),
    [
        (f"{PYTEST} shop/wide.py shop/browser.py", "9 passed"),
        (f"{WITHOUT_PLUGIN} shop/wide.py", "7 passed"),
        ("-m django test shop.browser", "Ran 2 tests"),
        ("-m django test shop.frozen", "Ran 1 test"),
    ],
)
def test_isolation_works_with_class_fixtures_playwright_and_freezegun(
    project: Project, line, passed
) -> None:
    assert_passes(project, line, passed)
