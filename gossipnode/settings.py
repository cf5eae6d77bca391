"""Django settings for a standalone node. You can edit them: see docs/django/extend.md.

The comments here explain each difference from Django's project template. The node's own settings
are environment variables, which are read once, below.
"""

import os
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from django.conf import settings as in_force
from django.utils.functional import SimpleLazyObject

from gossip.conf import load
from gossip.conf.backends import caches_of, channel_layer_of
from gossip.conf.data_dir import outside_project
from gossip.conf.databases import settings_of
from gossip.conf.secret import secret_key
from gossip.core.errors import ConfigurationError

BASE_DIR = Path(__file__).resolve().parent.parent

# GOSSIP holds the node's own configuration. Don't replace it with a dictionary. To change a value,
# set its environment variable. The `default` entry of DATABASES is the node's own database, so a
# node without extra apps needs no `migrate` command and only one backup.
#
# To read a `.env` file, call python-dotenv's `load_dotenv()` here. Set PORT and HOST in the shell,
# and not in that file, because `runserver` and Daphne choose their address before this code runs.
try:
    GOSSIP = load(os.environ, Path.cwd())
    # If the current directory has no manage.py, the default data directory is in ~/.local/state.
    GOSSIP = outside_project(GOSSIP)
    # An SQLite file in the data directory, or DATABASE_URL. It holds the node's data and admin
    # users.
    DATABASES = {"default": settings_of(GOSSIP.database, GOSSIP.data_dir)}
except ConfigurationError as error:
    # Make manage.py, daphne and uvicorn print this message and exit with 1, without a traceback.
    raise SystemExit(f"gossipnode: {error}") from None

# The "gossip" cache stores its values in the cluster. The "node" cache and the channel layer use
# Redis if GOSSIP_REDIS_URL is set. Otherwise they use local memory, as the "default" cache does.
CACHES = caches_of(GOSSIP)
# The node publishes changes here for your consumers. See docs/django/consumers.md.
CHANNEL_LAYERS = {"default": channel_layer_of(GOSSIP)}

# DEBUG is off, because these settings are also used in production.
DEBUG = False
# SECRET_KEY comes from DJANGO_SECRET_KEY. Without that variable, the node generates a key and
# stores it in its data directory, so set the variable when you add an app.
#
# The key is loaded lazily, so that commands such as `manage.py migrate` don't create or read it,
# and so that `rungossip --offline` can switch to its temporary data directory first.
SECRET_KEY = SimpleLazyObject(lambda: secret_key(in_force.GOSSIP))
# Despite the "*", the node accepts only IP addresses, localhost, the hosts of its public URLs and
# GOSSIP_ALLOWED_HOSTS. Health checks and /ws are exempt. Other packages treat "*" as allowing every
# host. If you remove the "*", the node accepts only the hosts that you list.
ALLOWED_HOSTS = ["*"]

# DATA_UPLOAD_MAX_MEMORY_SIZE has Django's default of 2.5 MiB, but here it limits the whole request
# body, including uploaded files. A larger upload fails with 413, so raise it if you need to. The
# server's other request limits, and GOSSIP_HTTP_ACCESS, apply to your own views too.

# All loggers write to standard error, unless you add a handler to the root logger. If you define
# LOGGING, include `"disable_existing_loggers": False`. 4xx responses and security events aren't
# logged, because anyone could use them to flood the log. To log them, set the level of the loggers
# `django.request` and `django.security` to WARNING.

# Before you add an app, copy the first code block of docs/django/extend.md to the end of this file.
# It sets up a separate database and a list of allowed hosts.
INSTALLED_APPS = [
    "gossip.admin.apps.NodeAdminConfig",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.messages",
    "django.contrib.staticfiles",
    "channels",
    "rest_framework",
    "gossip",
    # This app only provides the static files for the API documentation at /api/docs.
    "drf_spectacular_sidecar",
]

# Middleware that you add also applies to the node's views. It doesn't see static files, WebSockets
# (including /ws), CORS preflight requests for GOSSIP_CORS_ORIGINS, or requests that the node
# rejects because of their Host header, client address or size.
#
# `HostCheck` rejects unknown hosts with a JSON error, which prevents DNS rebinding attacks. If you
# define X_FRAME_OPTIONS, or any setting that starts with SECURE_, the node's views send Django's
# security headers too. SECURE_SSL_REDIRECT also redirects the health checks, unless you set
# SECURE_REDIRECT_EXEMPT = [r"^healthz$", r"^readyz$"].
#
# To let pages on other origins call the node's views, list those origins in GOSSIP_CORS_ORIGINS.
# Installing django-cors-headers isn't enough.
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

# Authentication, permission and throttle classes that you set here also apply to the node's views,
# in addition to its tokens. They don't protect /ws, or public views such as /healthz and /readyz.
# To treat a node token as an authenticated user in the node's views (but not in yours), add
# "gossip.api.authentication.NodeToken". You can combine it with other classes that read the
# Authorization header, such as JWT authentication. For throttling, each scoped token is a separate
# user, and all other tokens count as a single user. With `SessionAuthentication`, a logged-in user
# needs an API token to save keys on the status page, because that page sends no CSRF token.
#
# Your versioning, renderer and content negotiation classes don't apply to the node's views. There,
# `request.version` and `request.versioning_scheme` are always None, and
# `request.accepted_renderer.format` is "json". If one of your permission classes checks the
# version, make it accept None.
REST_FRAMEWORK: dict[str, Any] = {}

# If you name another module here, add the patterns from `gossip.urls.admin_urls("admin")` to it.
# Before you put the admin inside `i18n_patterns()`, read the docstring of `AdminHandler` in
# gossip/project/handlers.py. An `AdminSite` of your own doesn't limit failed logins.
ROOT_URLCONF = "gossipnode.urls"
# The project has no wsgi.py, because nodes communicate over WebSockets. Add your Channels consumers
# to gossipnode/routing.py.
ASGI_APPLICATION = "gossipnode.asgi.application"

# Django searches gossipnode/templates first. To customize the admin's base_site.html, edit the copy
# in that directory.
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
# `gossip.host.static_files` serves static files directly from the apps' directories, so you don't
# need `collectstatic`. Unless DEBUG is on, restart the node after you change a file. If you use
# hashed file names, serve STATIC_ROOT with a web server, because the node doesn't.
STATIC_URL = f"{GOSSIP.path_prefix}/static/"

# Browsers share cookies between ports, so nodes on one host need different cookie names. The names
# contain the public URL's port, if it has one, because that is the same in all its processes.
# If your JavaScript reads the `csrftoken` cookie, set CSRF_COOKIE_NAME = "csrftoken". For a login
# to be valid on several servers, give SESSION_COOKIE_NAME a fixed value too.
_PUBLIC_PORT = urlsplit(GOSSIP.public_url).port or "public"
SESSION_COOKIE_NAME = f"gossip_session_{_PUBLIC_PORT}"
# Sessions are stored in the `default` database, and each login deletes the expired ones. If your
# apps create sessions for visitors who don't log in, run `manage.py clearsessions` regularly.
SESSION_COOKIE_AGE = 12 * 3600
# SESSION_COOKIE_PATH, CSRF_COOKIE_PATH, CSRF_TRUSTED_ORIGINS and STATIC_URL are derived from
# PUBLIC_URL, so that the admin works behind a proxy.
SESSION_COOKIE_PATH = f"{GOSSIP.path_prefix}/"
CSRF_COOKIE_NAME = f"gossip_csrf_{_PUBLIC_PORT}"
CSRF_COOKIE_PATH = SESSION_COOKIE_PATH
CSRF_TRUSTED_ORIGINS = [GOSSIP.public_origin]
# This view returns a plain text page that lists common proxy mistakes, or your 403_csrf.html.
CSRF_FAILURE_VIEW = "gossip.admin.auth.form_refused"
# If the public URL uses HTTPS, browsers must never send these cookies over plain HTTP.
SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = GOSSIP.public_url.startswith("https:")
AUTH_PASSWORD_VALIDATORS = [
    {"NAME": "django.contrib.auth.password_validation.UserAttributeSimilarityValidator"},
    {"NAME": "django.contrib.auth.password_validation.MinimumLengthValidator"},
    {"NAME": "django.contrib.auth.password_validation.CommonPasswordValidator"},
    {"NAME": "django.contrib.auth.password_validation.NumericPasswordValidator"},
]
# The project has no other login page. Only staff users can log in there.
LOGIN_URL = "admin:login"

LANGUAGE_CODE = "en-us"
TIME_ZONE = "UTC"
# Translation is off, because clients compare the API's error messages with English text. As a
# result, LANGUAGE_CODE has no effect. Turn it on only if your pages need translations.
USE_I18N = False
USE_TZ = True

# `rungossip` skips Django's URL checks and any system checks that have no tag, because they would
# load the admin at every start. Run `python manage.py check` when you deploy.
#
# A proxy usually provides what these checks ask for.
SILENCED_SYSTEM_CHECKS = [
    "security.W004",  # HSTS
    "security.W008",  # HTTPS redirect. If a proxy terminates TLS, configure both there.
]
