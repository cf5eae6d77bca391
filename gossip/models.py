"""The node's database tables. A node writes to them only through `gossip.stores`.

`NodeRow.epoch` is a fencing token, which increases each time the node starts. Every transaction of
the node's journal first locks that row, and writes only if the epoch is still its own. A process
that has been replaced therefore can't write.

Text columns have no maximum length, because `gossip.core` checks lengths when data arrives. A row
that the database rejected would block all later writes.
"""
# ruff: noqa: DJ001  # NULL differs from "": tombstones have no value, some peers no endpoint

from django.db import models

from gossip.columns import AnyText, Words


class EntryManager(models.Manager["EntryRow"]):
    """Leaves out the checksum, so that a database can be read before the worker has migrated it."""

    def get_queryset(self) -> models.QuerySet[EntryRow]:
        return super().get_queryset().defer("checksum")


class EntryRow(models.Model):
    """A replicated key with its value and version, plus hashes that reveal a corrupt row."""

    key = AnyText(primary_key=True)
    version = models.BigIntegerField(
        help_text="Of two writes, the one with the greater version wins."
    )
    value = models.TextField(null=True, help_text="Compact JSON text; empty (NULL) is a tombstone.")
    expires_at = models.BigIntegerField("expires at", null=True, help_text="Milliseconds.")
    timestamp = models.BigIntegerField(help_text="Milliseconds of the writer's clock.")
    origin = AnyText(null=True, help_text="Node id of the writer.")
    value_hash = models.BinaryField(
        "value hash", help_text="SHA-256 of the canonical value; empty for a tombstone."
    )
    entry_hash = models.BigIntegerField(
        "entry hash", help_text="The 64 bits by which sets are compared, as a signed number."
    )
    signature = models.TextField(null=True, help_text="Of the node to which the key belongs.")
    checksum = models.BigIntegerField(
        null=True,
        editable=False,
        serialize=False,
        help_text="If it matches the other columns, startup trusts the hashes.",
    )

    objects = EntryManager()

    class Meta:
        db_table = "gossip_entry"
        verbose_name = "entry"
        verbose_name_plural = "entries"

    def __str__(self) -> str:
        return str(self.key)


class DamagedRow(models.Model):
    """A corrupt `EntryRow` that was moved out of its table. See `gossip.stores.damage`."""

    id = models.BigAutoField(primary_key=True)
    key = AnyText(null=True, help_text="Empty (NULL): the key itself is unreadable.")
    problem = models.TextField()
    content = models.TextField(help_text="All its columns, as a Python tuple.")
    repaired = models.BooleanField(default=False, help_text="The key has had a sound row since.")

    class Meta:
        db_table = "gossip_damaged"
        default_permissions = ()

    def __str__(self) -> str:
        return str(self.key)


class HashBlockRow(models.Model):
    """A block of hashes that let the node recognize deleted keys once their tombstones are gone.

    Signed tombstones are stored in full instead. See `gossip.stores.tombstone_hashes`.
    """

    id = models.BigAutoField(primary_key=True)
    signed = models.BooleanField(help_text="Whole tombstones as JSON, instead of hashes.")
    checksum = models.BigIntegerField(help_text="CRC-32 of the kind and content.")
    content = models.BinaryField()

    class Meta:
        db_table = "gossip_hash_block"
        default_permissions = ()

    def __str__(self) -> str:
        return str(self.id)


class PeerRow(models.Model):
    """One member remembered across restarts."""

    node_id = AnyText("node id", primary_key=True)
    public_key = AnyText("public key")
    gossip_endpoint = AnyText(
        "gossip endpoint", null=True, help_text="Empty (NULL): it cannot be dialed."
    )
    api_endpoint = AnyText("API endpoint", null=True)
    region = AnyText()
    capabilities = Words(help_text="A list of words.")
    version = AnyText(help_text="Version of its protocol.")
    incarnation = models.BigIntegerField(help_text="0 for a legacy node, which has none.")
    last_seen = models.BigIntegerField("last seen", help_text="Milliseconds of our clock.")
    row = AnyText(null=True, help_text="Its signed record, and what members say of it.")

    class Meta:
        db_table = "gossip_peer"
        verbose_name = "peer"
        verbose_name_plural = "peers"

    def __str__(self) -> str:
        return str(self.node_id)


class HistoryRow(models.Model):
    """One record in the node's history: either an event or a per-minute sample."""

    number = models.BigIntegerField(primary_key=True)
    at = models.BigIntegerField(help_text="Milliseconds of our clock.")
    kind = AnyText()
    subject = AnyText(help_text="Node id or URL that it is about, or a word of health.")
    name = AnyText(help_text="What people call that node.")
    detail = AnyText()

    class Meta:
        db_table = "gossip_history"
        verbose_name = "record"
        verbose_name_plural = "history"

    def __str__(self) -> str:
        return f"{self.kind} {self.subject}".strip()


class NodeRow(models.Model):
    """The local node's ID, incarnation and epoch. The table has one row, with the key `ONLY`."""

    ONLY = 1

    id = models.SmallIntegerField(primary_key=True, default=ONLY, editable=False)
    node_id = AnyText("node id")
    incarnation = models.BigIntegerField(help_text="Greater at every start of the node.")
    # This column is unused, but 0.15.0 selects it, and wouldn't start without it after a rollback.
    clock_floor = models.BigIntegerField(
        "clock floor", help_text="Milliseconds: the wall time persisted last."
    )
    epoch = models.BigIntegerField(
        default=0, help_text="Rises whenever another process takes over this node."
    )

    class Meta:
        db_table = "gossip_node"
        verbose_name = "node"
        verbose_name_plural = "node"

    def __str__(self) -> str:
        return str(self.node_id)


class StandingRow(models.Model):
    """One part of the node's saved sync status, which records how complete its data is.

    `gossip.stores.sync_status` lists the parts.
    """

    part = models.TextField(primary_key=True)
    content = models.BinaryField(help_text="JSON.")
    checksum = models.BigIntegerField(help_text="CRC-32 of the content.")

    class Meta:
        db_table = "gossip_standing"
        default_permissions = ()

    def __str__(self) -> str:
        return str(self.part)
