"""Keeps other users from listening on the node's port at `localhost`.

Most clients try `::1` first for that name. If the node listens only on IPv4, any user could listen
there, and collect the tokens that those clients send.
"""

import errno
import os
import socket
import sys
from functools import cache

from gossip.conf import NodeSettings
from gossip.host.launch import Role, launch
from gossip.logs.logger import get_logger
from gossip.utils.socket_owner import can_identify_users, listener


def reserve(node: NodeSettings, role: Role) -> None:
    """Bind the node's port on `::1` until the process ends, if `GOSSIP_HTTP_ACCESS` is `api`."""
    # A site's server, and Daphne with an endpoint, may be about to listen on `::1` themselves.
    knows_address = role in {Role.SERVER, Role.SIBLING} or (role is Role.WEB and launch().address)
    is_ipv4 = knows_address and node.knows_host and ":" not in node.host
    if is_ipv4 and node.http_access == "api" and sys.platform == "linux":
        _bind(node.port)


@cache
def _bind(port: int) -> socket.socket | None:
    """Return the bound socket. It doesn't listen, so clients fall back to `127.0.0.1` at once."""
    held = None
    try:
        held = socket.socket(socket.AF_INET6)
        # Linux shares the port only between processes of one user, such as a server's workers.
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        # Ignore closed connections while binding, but don't let other programs do so afterwards.
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("::1", port))
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    except OSError as error:
        if held:
            held.close()
        # Any other error means that this machine has no IPv6.
        is_taken = error.errno == errno.EADDRINUSE
        if is_taken and not (can_identify_users() and listener("::1", port) in {0, os.geteuid()}):
            detail = (
                f"Another program has port {port} on ::1, so it can receive the tokens that clients"
                " send to localhost. Find it with `ss -atnp`, stop it, and restart the node a"
                " minute later."
            )
            get_logger().warning("localhost_taken", detail=detail)
        return None
    return held
