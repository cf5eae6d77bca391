"""A site for WSGI servers that keeps a price in the memory of each worker."""

SECRET_KEY, ALLOWED_HOSTS, STATIC_URL = "of a test", ["*"], "/static/"
ROOT_URLCONF = "tests.support.sites.wsgi_site.shop"
INSTALLED_APPS = ["gossip", "tests.support.sites.wsgi_site.shop.Shop"]
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
    "gossip": {"BACKEND": "gossip.cache.GossipCache"},
}
