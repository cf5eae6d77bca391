"""Deprecated: see `gossip.deprecated`."""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
