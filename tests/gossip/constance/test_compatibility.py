"""Compares the constance backend with constance's database backend and with release 0.7.0."""

import pytest

from tests.support.nodes import earlier_releases
from tests.support.sites.temporary_projects import Project

pytestmark = pytest.mark.slow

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
