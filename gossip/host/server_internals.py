"""The former location of `gossip.host.servers.server_internals`.

The `asgi.py` of earlier releases imports this module, and users who have edited that file keep it
when they upgrade.
"""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
