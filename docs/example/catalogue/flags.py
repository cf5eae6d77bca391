"""Feature flags that all instances of the shop share."""

from django.core.cache import cache, caches

from gossip import services

PREFIX = "flags/"


def is_on(name):
    """Return whether a flag is on; while no node answers, whether it was."""
    key = PREFIX + name
    try:
        on = services.get_value(key) is True
    except services.NoEngine, services.Unavailable:
        return cache.get(key, False)
    cache.set(key, on, None)
    return on


def switch(name, on):
    """Switch a flag on or off in all instances."""
    caches["gossip"].set(PREFIX + name, on)
