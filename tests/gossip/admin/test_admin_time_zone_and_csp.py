"""Tests that the admin follows a project's time zone and its Content Security Policy."""

import re
from copy import deepcopy
from dataclasses import replace

import pytest
from django.contrib import admin
from django.urls import path
from django.utils import timezone
from django.utils.csp import CSP

from gossip.core.replica.entries import Entry
from gossip.stores.rows import upsert_entries

pytestmark = [pytest.mark.slow, pytest.mark.django_db, pytest.mark.urls(__name__)]

urlpatterns = [path("admin/", admin.site.urls)]

ENTRIES = "/admin/gossip/entryrow/"
ENTRY_PAGES = [ENTRIES, f"{ENTRIES}licence/change/"]
YEAR_2100 = 4_102_444_800_000
END_OF_9999 = 253_402_300_799_000


def store(fake, expires_at=None):
    entry = Entry("licence", 5, b"1", expires_at)
    fake.hold(entry)
    upsert_entries("default", [entry])


@pytest.mark.parametrize("page", ENTRY_PAGES)
def test_admin_of_site_shows_times_in_current_time_zone(client, fake, settings, page):
    settings.GOSSIP = replace(settings.GOSSIP, embedded=True)
    settings.TIME_ZONE = "Asia/Tokyo"
    store(fake, YEAR_2100)
    text = client.get(page).text
    assert "2100-01-01 09:00:00" in text
    assert ("09:00:00 JST" if page == ENTRIES else "in Asia/Tokyo") in text
    with timezone.override("Europe/Berlin"):
        assert "2100-01-01 01:00:00" in client.get(page).text


@pytest.mark.parametrize("page", ENTRY_PAGES)
@pytest.mark.parametrize(
    ("zone", "shown"), [("Europe/Berlin", "23:59:59"), ("America/New_York", "18:59:59")]
)
def test_expiry_at_end_of_year_9999_is_shown(client, fake, settings, page, zone, shown):
    settings.TIME_ZONE = zone
    store(fake, END_OF_9999)
    assert f"9999-12-31 {shown}" in client.get(page).text


@pytest.fixture
def nonce_policy(settings):
    """Configure a policy that allows only stylesheets and scripts with the nonce."""
    processor = "django.template.context_processors.csp"
    middleware = "django.middleware.csp.ContentSecurityPolicyMiddleware"
    settings.MIDDLEWARE = [middleware, *settings.MIDDLEWARE]
    settings.SECURE_CSP = {"default-src": [CSP.NONCE]}
    templates = deepcopy(settings.TEMPLATES)
    templates[0]["OPTIONS"]["context_processors"].append(processor)
    settings.TEMPLATES = templates


@pytest.mark.usefixtures("nonce_policy")
@pytest.mark.parametrize(
    "page",
    [
        *ENTRY_PAGES,
        *("/admin/", "/admin/gossip/", "/admin/gossip/peerrow/", "/admin/gossip/noderow/"),
        *(f"{ENTRIES}licence/history/", f"{ENTRIES}licence/delete/", f"{ENTRIES}add/"),
    ],
)
def test_stylesheets_and_scripts_have_csp_nonce(client, fake, page):
    store(fake)
    response = client.get(page, follow=True)
    assert response.status_code == 200
    nonce = re.search("'nonce-(.+?)'", response["Content-Security-Policy"])[1]
    tags = re.findall(r'<link[^>]*"stylesheet"[^>]*>|<script[^>]* src=[^>]*>', response.text)
    assert tags
    assert [tag for tag in tags if f'nonce="{nonce}"' not in tag] == []


def test_pages_have_no_nonce_without_csp(client, fake):
    store(fake)
    for page in ("/admin/gossip/", f"{ENTRIES}licence/history/"):
        response = client.get(page)
        assert response.status_code == 200
        assert "nonce" not in response.text
