"""Settings for a site with a node and a `GossipCache`.

If `SITE_REDIS` is set to a server's URL, the site also has Django's Redis cache.
"""

import os

SECRET_KEY, ALLOWED_HOSTS = "of a test", ["*"]
BASE_DIR = os.environ["GOSSIP_DATA_DIR"]
ROOT_URLCONF = "tests.support.sites.cache_site.urls"
INSTALLED_APPS = ["gossip"]
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
    "gossip": {"BACKEND": "gossip.cache.GossipCache"},
}
if location := os.environ.get("SITE_REDIS"):
    CACHES["redis"] = {
        "BACKEND": "django.core.cache.backends.redis.RedisCache",
        "LOCATION": location,
    }
