"""Django's settings for this project. Edit them as in any other: see docs/django/extend.md.

docs/reference/project.md has the reason for each difference from Django's template.
The node's own settings are environment variables, which `gossip.conf` reads here once.
"""

import os
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from django.conf import settings as in_force
from django.utils.functional import SimpleLazyObject

from gossip.conf import load
from gossip.conf.backends import caches_of, channel_layer_of
from gossip.conf.databases import settings_of
from gossip.conf.secret import secret_key
from gossip.core.errors import ConfigurationError

BASE_DIR = Path(__file__).resolve().parent.parent

try:
    GOSSIP = load(os.environ, Path.cwd())
    # SQLite in the data directory, or DATABASE_URL. It has the node's state and the admin's users.
    DATABASES = {"default": settings_of(GOSSIP.database, GOSSIP.data_dir)}
except ConfigurationError as error:
    # manage.py, daphne and uvicorn all end with this line and exit code 1, without a traceback.
    raise SystemExit(f"gossipnode: {error}") from None

# In memory, but for the cache "node" and the layer, which are in the Redis of GOSSIP_REDIS_URL if
# that is set. The cache "gossip" is the replicated state.
CACHES = caches_of(GOSSIP)
CHANNEL_LAYERS = {"default": channel_layer_of(GOSSIP)}

DEBUG = False
# Lazy: commands that sign nothing, such as `manage.py migrate`, neither create nor read a key, and
# `rungossip --offline` has a directory of its own.
SECRET_KEY = SimpleLazyObject(lambda: secret_key(in_force.GOSSIP))
# Here "*" stands only for the node's own hosts: IP addresses, the hosts of its public URLs, and
# GOSSIP_ALLOWED_HOSTS. Other packages take it for every host.
ALLOWED_HOSTS = ["*"]

# Before you add an app, copy the first block of docs/django/extend.md to the end of this file. It
# gives you a database of your own, sessions that clients cannot read, and a list of hosts.
INSTALLED_APPS = [
    "gossip.admin.apps.NodeAdminConfig",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.messages",
    "django.contrib.staticfiles",
    "channels",
    "rest_framework",
    "gossip",
    # Only for the files of the page at /api/docs.
    "drf_spectacular_sidecar",
]

# A middleware that you add also guards the node's views. None sees static files or WebSockets, so
# only a cluster key keeps strangers from joining at /ws, where they can read and write all keys.
MIDDLEWARE = [
    "gossip.api.middleware.HostCheck",
    "django.middleware.security.SecurityMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]

# The classes for authentication, permissions and throttles that you name here also guard the node's
# views, on top of its tokens. They do not guard /ws either. With the authentication class
# "gossip.api.authentication.NodeToken", a token counts as a user there, but not at your views.
REST_FRAMEWORK: dict[str, Any] = {}

ROOT_URLCONF = "gossipnode.urls"
ASGI_APPLICATION = "gossipnode.asgi.application"

TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "DIRS": [Path(__file__).parent / "templates"],
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
            ]
        },
    }
]
# `gossip.host.static_files` serves these files from the directories of the apps.
STATIC_URL = f"{GOSSIP.path_prefix}/static/"

DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

# Sessions are signed cookies: no table grows, and a restart ends no login.
# Browsers share cookies between ports, so each node on a host needs its own cookie names, the same
# in all of its processes. They contain the port by which people reach the node.
_PUBLIC_PORT = urlsplit(GOSSIP.public_url).port or "public"
SESSION_ENGINE = "django.contrib.sessions.backends.signed_cookies"
SESSION_COOKIE_NAME = f"gossip_session_{_PUBLIC_PORT}"
SESSION_COOKIE_AGE = 12 * 3600
SESSION_COOKIE_PATH = f"{GOSSIP.path_prefix}/"
CSRF_COOKIE_NAME = f"gossip_csrf_{_PUBLIC_PORT}"
CSRF_COOKIE_PATH = SESSION_COOKIE_PATH
CSRF_TRUSTED_ORIGINS = [GOSSIP.public_origin]
CSRF_FAILURE_VIEW = "gossip.admin.auth.form_refused"
# Behind a proxy with TLS, browsers must not send the cookies without TLS.
SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = GOSSIP.public_url.startswith("https:")
AUTH_PASSWORD_VALIDATORS = [
    {"NAME": "django.contrib.auth.password_validation.UserAttributeSimilarityValidator"},
    {"NAME": "django.contrib.auth.password_validation.MinimumLengthValidator"},
    {"NAME": "django.contrib.auth.password_validation.CommonPasswordValidator"},
    {"NAME": "django.contrib.auth.password_validation.NumericPasswordValidator"},
]
LOGIN_URL = "admin:login"

LANGUAGE_CODE = "en-us"
TIME_ZONE = "UTC"
USE_I18N = False
USE_TZ = True

SILENCED_SYSTEM_CHECKS = [
    "security.W004",  # HSTS
    "security.W008",  # redirects to TLS; if a proxy ends TLS, both belong there
]
