"""The former location of `gossip.host.servers.server_internals`.

The `asgi.py` of earlier releases imports this module, and owners who have edited that file keep it.
"""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
