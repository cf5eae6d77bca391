"""The public import path of `attached`, which connects a script to a running node."""

from gossip.host.connect import attached

__all__ = ["attached"]
