"""Makes mistakes with whichever release of the client is importable, and prints the exceptions.

`test_client_exceptions.py` runs this program with a node's URL, its token, and the process ID of
the node's only peer.
"""

import json
import os
import signal
import sys
from uuid import uuid4

import gossipnode.client
from gossipnode.client import Client, ClientError, Write


def describe(mistake):
    try:
        mistake()
    except ClientError as error:
        return type(error).__name__, error.effect
    return None


def fill_quota(client):
    try:
        for number in range(20):
            client.set(f"large/{number}", "x" * 100_000)
    finally:
        client.delete_prefix("large/")


def write_while_paused(client, pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        client.set("late", 1, copies=2)
    finally:
        os.kill(pid, signal.SIGCONT)


def main(url, token, peer_pid):
    with (
        Client(url, token) as client,
        Client(url, "wrong") as stranger,
        Client(f"{url}/wrong", token) as misdirected,
    ):
        client.set("banner", 1, copies=2)
        peer = client.members()[1].node_id
        mistakes = {
            "read of missing key": lambda: client.get("missing"),
            "delete of missing key": lambda: client.delete(f"missing/{uuid4()}"),
            "conditional delete of missing key": lambda: client.delete("missing", if_version=5),
            "failed condition": lambda: client.set("banner", 2, if_version=5),
            "failed condition in batch": lambda: client.batch([Write("banner", 2, if_version=5)]),
            "invalid ttl": lambda: client.set("banner", 2, ttl=-1),
            "large value": lambda: client.set("banner", "x" * 132_000),
            "wrong token": lambda: stranger.set("banner", 2),
            "read at wrong path": lambda: misdirected.get("banner"),
            "batch at wrong path": lambda: misdirected.batch([Write("banner", 2)]),
            "too many copies": lambda: client.set("banner", 2, copies=3),
            "forget of unknown member": lambda: client.forget("nobody"),
            "forget of running member": lambda: client.forget(peer),
            "unknown recipient": lambda: client.send("topic", 1, to="nobody"),
            "query to unknown recipient": lambda: client.ask("topic", 1, to="nobody"),
            "removal of configured tag": lambda: client.untag("role"),
            "wait for missing key": lambda: client.wait("missing", within=2),
            "full quota": lambda: fill_quota(client),
            "paused peer": lambda: write_while_paused(client, int(peer_pid)),
        }
        errors = {name: describe(mistake) for name, mistake in mistakes.items()}
        assert (client.get("banner").value, client.get("late").value) == (1, 1)
    json.dump({"client": gossipnode.client.__file__, "errors": errors}, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
