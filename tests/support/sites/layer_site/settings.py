"""Settings for the site in `embedded.py`. `SITE_LAYERS` contains `CHANNEL_LAYERS` as JSON."""

import json
import os

SECRET_KEY = "only-for-tests"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["gossip"]
ROOT_URLCONF = "gossip.urls"
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
    "gossip": {"BACKEND": "gossip.cache.GossipCache"},
}
CHANNEL_LAYERS = json.loads(os.environ["SITE_LAYERS"])
