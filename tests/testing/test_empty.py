"""The tests of a site read an empty state, even beside its node."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ports import free_port
from tests.support.process import ROOT, NodeProcess

FILES = {
    "settings.py": 'SECRET_KEY, INSTALLED_APPS = "of a test", ["gossip", "shop"]',
    "shop/__init__.py": "",
    "shop/models.py": "from gossip import services\nSALE = services.get('sale')",
    "test_shop.py": """
from django.test import SimpleTestCase
from gossip import services
from gossip.cache import GossipCache
from gossip.testing import override_entries
from shop.models import SALE

AT_IMPORT = services.get("sale")

class Tests(SimpleTestCase):
    def assert_empty(self):
        assert GossipCache("", {}).get("sale", "miss") == "miss"
        assert (services.get_many(["sale"]), list(services.entries())) == ({}, [])

    def test_imports(self):
        assert (SALE, AT_IMPORT) == (None, None)

    def test_reads(self):
        self.assert_empty()
        with override_entries({"sale": 2}):
            assert services.get("sale").data == 2
        self.assert_empty()

    async def test_coroutines(self):
        assert await services.aget("sale") is None
        assert await services.aget_many(["sale"]) == {}
        assert [entry async for entry in services.aentries()] == []

    def test_writes(self):
        with self.assertRaisesMessage(services.NoEngine, "override_entries"):
            services.set("sale", 3)
        with self.assertRaisesMessage(services.NoEngine, "override_entries"):
            GossipCache("", {}).get_or_set("sale", 3)
""",
}


@pytest.mark.parametrize(("runner", "passed"), [("django test", "Ran 4"), ("pytest", "4 passed")])
def test_reads_see_nothing_and_writes_name_the_cure(
    tmp_path: Path, runner: str, passed: str
) -> None:
    (tmp_path / "shop").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    with NodeProcess(free_port(), tmp_path / "node") as node:
        node.client.set("sale", 1)
        ended = subprocess.run(
            [sys.executable, "-m", *runner.split()],
            cwd=tmp_path,
            env=node.environment()
            | {"PYTHONPATH": str(ROOT), "DJANGO_SETTINGS_MODULE": "settings"},
            capture_output=True,
            text=True,
            check=False,
        )
        assert ended.returncode == 0, ended.stdout + ended.stderr
        assert passed in ended.stdout + ended.stderr
        assert node.client.data() == {"sale": 1}
