"""Deprecated. `STALLED` has moved to `gossip.host.servers.uvicorn_server`."""

from gossip.deprecated import moved

__getattr__ = moved(__name__)
