"""Checks that every write and delete on each of two nodes has reached the other node.

The arguments are the URLs of the two nodes. See docs/operating/maintenance.md.

The script holds the data of both nodes in memory. If a node is unreachable, rejects the token or
hasn't finished downloading the data, the script prints the reason, and exits with code 1.
"""

# ruff: noqa: T201  # This program prints its results.

import json
import sys
import time

from gossipnode.client import Client, ClientError


def export(url: str) -> set[bytes]:
    """Return the lines of a node's export that describe a key, or exit if the export fails."""
    try:
        with Client(url) as client:
            return {line for line in client.export() if line.startswith(b'{"key"')}
    except ClientError as error:
        sys.exit(f"Can't compare {url}: {error}")


def versions(lines: set[bytes]) -> dict[str, int]:
    """Return the version of each key in these lines of an export."""
    return {entry["key"]: entry["version"] for entry in map(json.loads, lines)}


def missing(source: str, target: str) -> list[str]:
    """Return a message for each write that `source` has and `target` hasn't received."""
    expected = export(source)
    time.sleep(2)  # Give the latest writes time to arrive.
    found = export(target)
    # A write isn't missing if a newer write has replaced it.
    others = versions(found - expected)
    return [
        f"{target} is missing a write to {key}"
        for key, version in sorted(versions(expected - found).items())
        if others.get(key, 0) <= version
    ]


first, second = sys.argv[1:]
problems = missing(first, second) + missing(second, first)
print("\n".join(problems) or "same")
sys.exit(1 if problems else 0)
