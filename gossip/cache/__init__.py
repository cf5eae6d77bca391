"""A backend of Django's cache whose content is the replicated state: see `docs/reference/cache.md`.

CACHES = {"default": {…}, "gossip": {"BACKEND": "gossip.cache.GossipCache"}}
"""

from gossip.cache.backend import GossipCache

__all__ = ["GossipCache"]
