"""Replies to each query on the topic `sign` with a signature of the query's value.

The signer also publishes its public key in a tag called `signer`. See docs/clients/messages.md.
"""

import threading
import time
from contextlib import suppress

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gossipnode.client import Client, ClientError, Message

key = Ed25519PrivateKey.generate()


def announce(node: Client) -> None:
    while True:
        with suppress(ClientError):  # The node may be restarting.
            node.tag("signer", key.public_key().public_bytes_raw().hex(), ttl=15)
        time.sleep(5)


with Client() as node, node.listen("sign") as messages:
    threading.Thread(target=announce, args=(node,), daemon=True).start()
    for message in messages:
        # `message.reply` is set only for queries, so the signer ignores ordinary messages.
        if isinstance(message, Message) and message.reply and isinstance(message.value, str):
            # A real signer checks here whether it agrees with the text.
            with suppress(ClientError):  # The asker may be gone.
                node.reply(message, key.sign(message.value.encode()).hex())
