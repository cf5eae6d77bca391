"""Checks the settings in the environment with the node's own code, without starting a node.

With the argument `files`, it checks the variables and the files of keys, tokens and certificates.
With `web` or `worker`, it also checks the project, as a process of that kind would at its start.
That can open the database, so run it only as the node's user.
"""

import asyncio
import os
import socket
import sys
from pathlib import Path

import django
from django.conf import settings
from django.core.management import CommandError, call_command

from gossip.conf import load
from gossip.conf.admission_files import AdmissionFiles
from gossip.conf.tokens import tokens_file
from gossip.core.errors import GossipError
from gossip.host.launch import Role
from gossipnode.installer import INVALID
lazy from gossip.host import cut_off
lazy from gossip.transport.tls import server_tls


def check(kind: str) -> None:
    """Raise `GossipError` or `CommandError` if the node would refuse to start."""
    node = load(os.environ, Path.cwd())
    AdmissionFiles(node)
    tokens_file(node)
    if node.tls_cert_file:
        server_tls(node.tls_cert_file, node.tls_key_file)
    if kind == "web":
        family = socket.AF_INET6 if ":" in node.host else socket.AF_INET
        try:
            socket.create_server((node.host, 0), family=family).close()
        except OSError as error:
            raise GossipError(f"HOST={node.host} can't be used: {error.strerror}.") from None
    if kind != "files":
        os.environ.setdefault("DJANGO_SETTINGS_MODULE", "gossipnode.settings")
        django.setup()
        call_command("check")
        asyncio.run(cut_off.check(settings.GOSSIP, Role.SERVER if kind == "web" else Role.WORKER))


if __name__ == "__main__":
    try:
        check(sys.argv[1])
    except (GossipError, CommandError) as error:
        print(error, file=sys.stderr)
        sys.exit(INVALID)
