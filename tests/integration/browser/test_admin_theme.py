"""The admin pages in a site that uses the django-unfold theme."""

from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.child_process import run_python
from tests.support.clients.chromium import Visit
from tests.support.network.ports import free_port
from tests.support.sites.example_site import Instance, Server, copy
from tests.support.sites.temporary_projects import append_to_files

pytestmark = pytest.mark.full

THEME = """
INSTALLED_APPS.insert(0, "unfold")
# Without an icon, the browser logs an error.
UNFOLD = {"SITE_FAVICONS": [{"rel": "icon", "href": "data:,"}]}
"""
PREPARE = """
from django.core.management import call_command
call_command("migrate")
User.objects.create_superuser("operator", password="secret")
"""


def test_gossip_admin_pages_work_with_unfold_theme(browser: Browser, tmp_path: Path) -> None:
    site = copy(tmp_path / "site")
    append_to_files(site, {"shop/settings.py": THEME})
    # Disable the autoreloader, because its child process would outlive the test.
    shop = Instance(free_port(), site, Server.RUNSERVER)
    runserver = shop.command()
    shop.command = lambda: [*runserver, "--noreload"]
    run_python("manage.py", "shell", "-c", PREPARE, cwd=site, env=shop.environment(), warm=True)
    with shop, closing(Visit(browser, shop.port)) as visit:
        page = visit.open("admin/gossip/entryrow/", live=False)
        page.set_viewport_size({"width": 1600, "height": 900})  # Unfold hides a narrow sidebar.
        page.locator("[name=username]").fill("operator")
        page.locator("[name=password]").fill("secret")
        page.get_by_role("button", name="Log in").click()
        page.locator("a[href$='entryrow/add/']").first.click()
        page.locator("[name=key]").fill("flags/sale")
        page.locator("[name=value]").fill("true")
        page.locator("[name=_save]").click()
        page.locator(".action-select[value='flags/sale']").check()
        page.locator("[name=action]").select_option("delete_selected")
        page.locator("button[name=index]").click()
        page.get_by_role("button", name="Delete them").click()
        expect(page.get_by_text("1 entry was deleted")).to_be_visible()
        page.get_by_role("link", name="Members").first.click()
        page.locator(".field-member a").click()
        expect(page.get_by_text("this node", exact=True)).to_be_visible()
        page.get_by_role("link", name="Node", exact=True).first.click()
        expect(page.get_by_text("GOSSIP_MAX_TTL")).to_be_visible()
