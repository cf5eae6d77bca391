"""Collects three signatures of the text in the first argument. See docs/clients/messages.md.

The collector reads the public keys from the tags, sends the query, and verifies each reply. It
stops at the third valid signature, so it doesn't wait for the machines that are down.
"""

# ruff: noqa: T201  # This program prints its results.

import sys

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from gossipnode.client import Client

text = sys.argv[1]
signatures = {}

with Client() as node:
    keys = {member.node_id: member.tags["signer"] for member in node.members(tag="signer")}
    with node.ask("sign", text, wait=5) as replies:
        for reply in replies:
            try:
                key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(keys[reply.sender]))
                key.verify(bytes.fromhex(reply.value), text.encode())
            except InvalidSignature, KeyError, TypeError, ValueError:
                print("ignoring", reply.sender, file=sys.stderr)
                continue
            signatures[key.public_bytes_raw()] = (reply.sender, reply.value)
            if len(signatures) == 3:
                break

if len(signatures) < 3:
    sys.exit(f"only {len(signatures)} of 3 signatures")
for signer, signature in signatures.values():
    print(signer, signature)
