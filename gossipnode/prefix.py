"""Deprecated. The names in this module have moved to `gossip.project.prefix`."""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
