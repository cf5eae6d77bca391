"""Deprecated. `READ_SIZE` has moved to `gossip.host.servers.daphne_server`."""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
