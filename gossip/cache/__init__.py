"""A Django cache backend that stores its values in the cluster's replicated data.

    CACHES = {"default": {…}, "gossip": {"BACKEND": "gossip.cache.GossipCache"}}

See `docs/reference/cache.md` for usage. Start reading at `backend`, which implements Django's cache
API. `encoding` converts keys and values, and `writes` performs most of the writes.
"""

from gossip.cache.backend import GossipCache

__all__ = ["GossipCache"]
