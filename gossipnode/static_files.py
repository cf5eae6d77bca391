"""Deprecated. The names in this module have moved to `gossip.host.static_files`."""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
