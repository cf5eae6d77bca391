"""Lets a long-lived thread use the ORM again after the site's database has restarted."""

from django.db import connections


def close_broken_connections() -> None:
    """Close this thread's broken database connections, as Django does after a request.

    `close_old_connections` would also close healthy ones, which a job may be reading from.
    """
    for connection in connections.all(initialized_only=True):
        if connection.connection is not None and not connection.is_usable():
            connection.close()
