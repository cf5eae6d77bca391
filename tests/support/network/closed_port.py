"""A port that refuses connections."""

from tests.support.network.ports import free_port

CLOSED = free_port()
"""A port that nothing listens on. It is reserved, so other test processes won't use it."""
