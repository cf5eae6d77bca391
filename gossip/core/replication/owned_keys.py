"""Owned keys: only one node may write the keys that start with `@<node id>/`.

The owner's ID is the hash of its public key. The owner adds its public key and a signature to each
entry that it writes under that prefix, so any node can verify the entry without knowing the owner.
Any node may publish the tombstone of an expired entry, so the owner signs that tombstone in
advance. Other nodes reject the tombstone if it arrives more than five seconds before the expiry
time.

Signatures are verified only if `GOSSIP_ADMISSION` is `require`. With either `require` or `accept`,
a node rejects a client's write to another node's key with 403. With `off`, any node may write such
a key.
"""

import re
from base64 import b64decode, b64encode

from msgspec.structs import replace

from gossip.core.errors import WriteRefused
from gossip.core.machine.context import Context
from gossip.core.members.record import NodeKey, bound_id, is_signed
from gossip.core.replica.entries import SIGNATURE_LENGTH, Entry
from gossip.core.trust.admission_rules import Admission

_LABEL = b"gossipnode entry 1"
_KEY_SIZE = 32
"""The size of an Ed25519 public key in bytes."""
_MAX_EARLY_MS = 5_000
"""Accept an expiry tombstone this many milliseconds early, because its sender's clock may be
fast.
"""
OWNED = "@0x"
"""The beginning of all keys that belong to a node."""
_OWNED = re.compile("@(0x[0-9a-f]{64})/")


class Owners:
    """Decides which keys this node may write, and signs and verifies the entries of owned keys."""

    def __init__(self, context: Context, key: NodeKey) -> None:
        self._context = context
        self._key = key
        self._prefix = f"@{bound_id(bytes.fromhex(key.public))}/"

    def may_write(self, key: str) -> bool:
        """Whether this node may write a key."""
        off = self._context.rules.mode is Admission.OFF
        return off or key.startswith(self._prefix) or _OWNED.match(key) is None

    def sign(self, entry: Entry) -> Entry:
        """The same entry, signed if its key belongs to this node."""
        if entry.signature is not None or not entry.key.startswith(self._prefix):
            return entry
        signature = self._signature(entry)
        if entry.expires_at is not None and not entry.deleted:
            signature += self._signature(entry.ended())
        return replace(entry, signature=signature)

    def _signature(self, entry: Entry) -> str:
        signed = self._key.sign(_text(entry))
        return b64encode(bytes.fromhex(self._key.public) + signed).decode()

    def is_forged(self, entry: Entry, held: Entry | None) -> bool:
        """Whether to reject an entry because it isn't validly signed by the node that owns its key.

        This is checked only if `GOSSIP_ADMISSION` is `require`, and `entry` would replace `held`.
        """
        required = self._context.rules.mode is Admission.REQUIRE
        return required and is_forged(entry, held, self._context.now.wall)


def owner_of(key: str) -> str | None:
    """Return the `@<node id>/` prefix of a key, or None if no node owns the key."""
    owned = _OWNED.match(key)
    return owned[0] if owned else None


def is_forged(entry: Entry, held: Entry | None, wall: int) -> bool:
    """Whether `entry` is missing a valid signature from the node that owns its key.

    Return False if the key has no owner, or if `entry` wouldn't replace our current entry, `held`.

    A signed expiry tombstone also counts as forged if it arrives too long before the expiry time.
    """
    owned = _OWNED.match(entry.key)
    if owned is None or not entry.supersedes(held):
        return False
    signature = entry.signature or ""
    if entry.expires_at is not None and not entry.deleted:
        # Also require the signature for the future tombstone. Without it, other nodes couldn't
        # delete the entry when it expires.
        return not (
            _is_signed_by(owned[1], entry, signature[:SIGNATURE_LENGTH])
            and _is_signed_by(owned[1], entry.ended(), signature[SIGNATURE_LENGTH:])
        )
    # The owner signs an expiry tombstone in advance, so another node could publish it too early. We
    # therefore check the time of such tombstones. There are two ways to recognize one: its
    # timestamp exceeds its version, or it equals the expiry tombstone of our current entry. Neither
    # is true of a client's delete, whose version is at least its own timestamp, and at least two
    # above the deleted value's version.
    in_advance = entry.timestamp > entry.version or (held is not None and entry == held.ended())
    early = entry.deleted and in_advance and entry.timestamp > wall + _MAX_EARLY_MS
    return early or not _is_signed_by(owned[1], entry, signature)


def forgery(key: str) -> WriteRefused:
    """Return the error for an imported entry that doesn't have its owner's signature."""
    return WriteRefused("owner", f"{key!r} lacks the signature of its owner", key)


def _text(entry: Entry) -> bytes:
    """Return the bytes to sign. They include the timestamp, so a tombstone can't be backdated."""
    return _LABEL + entry.digest + entry.timestamp.to_bytes(8)


def _is_signed_by(node_id: str, entry: Entry, signature: str) -> bool:
    try:
        proof = b64decode(signature, validate=True)
    except ValueError:
        return False
    public = proof[:_KEY_SIZE]
    return bound_id(public) == node_id and is_signed(_text(entry), proof[_KEY_SIZE:], public.hex())
