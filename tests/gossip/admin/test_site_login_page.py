"""Only submitted passwords count towards the login limit."""

import pytest
from django.contrib import admin
from django.test import Client

from gossip.admin.login_limit import MAX_ATTEMPTS, LoginLimit


@pytest.mark.django_db
def test_login_page_opens_after_limit_is_reached(monkeypatch):
    # `admin.site` is a lazy proxy. Undoing a patch of the proxy would delete the real attribute.
    monkeypatch.setattr(admin.site.login.__self__, "login_limit", limit := LoginLimit())
    for _ in range(MAX_ATTEMPTS):
        limit.count("127.0.0.1", "127.0.0.1")
    client = Client(headers={"host": "localhost"})
    assert client.post("/admin/login/").status_code == 429
    assert client.get("/admin/login/").status_code == 200
