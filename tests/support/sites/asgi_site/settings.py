"""A small site that has a node if `WITH_NODE` is set."""

import os
from pathlib import Path

BASE_DIR = Path.cwd()
SECRET_KEY, ALLOWED_HOSTS, STATIC_URL = "of a test", ["*"], "/static/"
ROOT_URLCONF, ASGI_APPLICATION = (
    "tests.support.sites.asgi_site.urls",
    "tests.support.sites.asgi_site.asgi.application",
)
INSTALLED_APPS = ["daphne", *(["gossip"] if os.environ.get("WITH_NODE") else [])]
DATA_UPLOAD_MAX_MEMORY_SIZE = None
EMAIL_BACKEND = "django.core.mail.backends.locmem.EmailBackend"
