"""A process that still runs the old code takes over after new code was deployed."""

import pytest

from tests.support.nodes.node_process import Launch, started
from tests.support.sites.shop_project import SEPARATE, Shop
from tests.support.waiting import eventually

NEW_CODE = """
def new_code():
    return "x"
Order.add_to_class("code", models.TextField(default=new_code, null=True))
"""
ADD_FIELD = "AddField('order', 'code', models.TextField(default=shop.models.new_code, null=True))"


@pytest.mark.parametrize(
    ("settings", "migrated"),
    [
        pytest.param("", True, id="shared-migrated"),
        pytest.param("", False, id="shared-unmigrated", marks=pytest.mark.full),
        pytest.param(SEPARATE, True, id="separate-migrated", marks=pytest.mark.full),
        pytest.param(SEPARATE, False, id="separate-unmigrated"),
    ],
)
def test_daphne_takes_over_when_new_migration_needs_new_code(tmp_path, settings, migrated):
    web = Shop(tmp_path, settings, launch=Launch.DAPHNE)
    worker = Shop(tmp_path / "worker", settings, options=["--no-web"], **web.environment())
    web.manage("migrate")
    with started(worker):
        eventually(lambda: "event=node " in worker.log())
        with web:
            web.client.set("before", 1)
            web.add({"shop/models.py": NEW_CODE})
            web.add_migration(ADD_FIELD, head="import shop.models")
            if migrated:
                web.manage("migrate")
            worker.stop()

            eventually(lambda: "event=node " in web.log() or not web.is_running)
            web.wait_ready()
            web.client.set("after", 2)
            assert web.client.data() == {"before": 1, "after": 2}
            assert (web.order(), web.orders()) == (200, ["tea"])
            assert "Traceback" not in web.log()
            if migrated:
                assert "migrations_unapplied" not in web.log()
            else:
                eventually(lambda: "pending migrations: shop.0002_step" in web.log())
