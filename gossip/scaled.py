"""The place from which programs import `attached`."""

from gossip.host.workers.connect import attached

__all__ = ["attached"]
