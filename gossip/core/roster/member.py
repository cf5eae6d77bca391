"""What this node knows about one member of the cluster, from gossip and from direct contact.

Nodes gossip one membership entry, called a *row*, for each non-legacy member. A row contains the
member's *record*, which is a description of itself that the member has signed. It also contains a
*verdict*, which is the member's status: alive, suspected, dead or forgotten. The verdict isn't
signed, because other nodes can change it.

This node's own observations, such as whether it can reach the member, aren't part of the row.
"""

from enum import Enum, IntEnum, StrEnum, auto
from functools import lru_cache

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.machine.context import Context
from gossip.core.members import addresses
from gossip.core.members.record import CACHED_RECORDS, PeerRecord, unseal
from gossip.core.replica.entries import Entry
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry

_LIMITS = Limits()
SUSPICION_STEPS = 12
"""How finely the expiry times of suspicions are rounded, in steps per `cleanup_timeout`.

With a timeout of 60 seconds, they are rounded up to a multiple of 5 seconds. Nodes that suspect a
member at about the same time then usually agree on the expiry.
"""


class Verdict(IntEnum):
    """A member's gossiped SWIM state. It applies to one incarnation (version) of its record."""

    ALIVE = 0
    SUSPECTED = 1
    DEAD = 2
    FORGOTTEN = 3
    """An operator removed the member, or its ID now belongs to a legacy node."""


_VERDICTS = tuple(Verdict)


def row_version(incarnation: int, verdict: Verdict) -> int:
    """Return a row's version. A higher incarnation wins, and then the more severe verdict."""
    return len(_VERDICTS) * incarnation + verdict


def incarnation_of(row: Entry) -> int:
    """Extract the incarnation number from a member row's version."""
    return row.version // len(_VERDICTS)


def verdict_of(row: Entry) -> Verdict:
    """Extract the verdict (alive, suspected, dead or forgotten) from a member row's version."""
    return _VERDICTS[row.version % len(_VERDICTS)]


class Status(StrEnum):
    """The status of a member as users see it."""

    ACTIVE = "active"
    SUSPECTED = "suspected"
    INACTIVE = "inactive"
    """The member left gracefully, an operator removed it, or a legacy node took over its ID."""
    LOST = "lost"


_STATUSES = {
    Verdict.ALIVE: Status.ACTIVE,
    Verdict.SUSPECTED: Status.SUSPECTED,
    Verdict.DEAD: Status.LOST,
    Verdict.FORGOTTEN: Status.INACTIVE,
}


class Contact(Enum):
    """This node's own view of whether it can reach a member. It is not gossiped."""

    NONE = auto()
    RESPONSIVE = auto()
    """We are connected to the member, and it is responding."""
    ACCUSED = auto()
    """We failed to reach the member or suspected it, and have received no frame from it since."""
    UNREACHABLE = auto()
    """The member is alive, but we can't reach it. Failed connection attempts alone don't make us
    suspect it again."""


class Observation(Enum):
    """An event that can change a member's `Contact` state."""

    FRAME = auto()
    """We received a frame from the member."""
    SILENCE = auto()
    """The member's last connection closed, or we found the member unresponsive."""
    ACCUSATION = auto()
    """We suspected the member, or failed to connect to it."""
    REFUTATION = auto()
    """The member published a new record. If we had failed to reach it, we conclude that it is alive
    but unreachable from here."""
    RETURN = auto()
    """A member that the cluster had declared dead is back, and has published a new record."""
    REFUSAL = auto()
    """The member refused to admit this node."""


_TRANSITIONS: dict[Observation, dict[Contact, Contact]] = {
    Observation.FRAME: dict.fromkeys(Contact, Contact.RESPONSIVE),
    Observation.SILENCE: {Contact.RESPONSIVE: Contact.NONE},
    Observation.ACCUSATION: {Contact.NONE: Contact.ACCUSED},
    Observation.REFUTATION: {Contact.ACCUSED: Contact.UNREACHABLE},
    Observation.RETURN: {Contact.ACCUSED: Contact.NONE, Contact.UNREACHABLE: Contact.NONE},
    Observation.REFUSAL: {Contact.NONE: Contact.UNREACHABLE, Contact.ACCUSED: Contact.UNREACHABLE},
}
"""The new `Contact` state for each observation and old state. Unlisted states don't change."""


class Member(msgspec.Struct, kw_only=True, gc=False):
    """Another node: what the cluster gossips about it, and what we have observed ourselves."""

    record: PeerRecord
    verdict: Verdict = Verdict.ALIVE
    until: int | None = None
    """When the member's status next times out, for example from suspected to lost, as Unix time in
    milliseconds."""
    silent_since: int = 0
    """When the member was last found to be unresponsive, as Unix time in milliseconds."""
    since: float
    """When we first listed the member's current incarnation, in monotonic seconds."""
    contact: Contact = Contact.NONE
    heard_through: str = ""
    """The ID of the peer that sent us this member's latest record. It is empty if the member has
    responded to us directly since then."""
    unwitnessed: int = 0
    """How many consecutive checks found that the node that monitors this member is gone."""
    trusted_until: float = 0.0
    """The monotonic time until which we show the member as active although it is suspected.

    This grace period lets the member refute a suspicion that arrived late. It is 0 if there is
    none.
    """
    unheard: bool = False
    """Whether we show the member as suspected because this node is isolated. This is not
    gossiped."""
    last_seen: int = 0
    """When we last received a frame from the member, as Unix time in milliseconds. Until the first
    frame, it is the time when the member was listed. After a restart, it starts with the value that
    was saved in the database."""
    silence_start: float | None = None
    """The monotonic time from which `suspicion_timeout` is measured: the member's last sign of
    life, or our first failure to reach it. It is None while we expect no frames from the member."""
    pending_suspicion: str = ""
    """The reason for a suspicion that is postponed until the operator's `suspicion_timeout`
    expires. It is empty if there is none."""
    loopback: bool = False
    """Whether we may connect to the member at a loopback address, because we learned of it from a
    peer on this machine or from our own database."""
    failures: int = 0
    """The number of consecutive connection attempts that failed, or whose connection broke
    early."""
    heartbeats: int = 0
    notified_status: Status | None = None
    """The member's status when we last checked for changes to report in a `Notice`."""
    notified_tags: dict[str, str] | None = None
    """The member's tags when we last checked for changes to report in a `Notice`."""
    clock: int | None = None
    """The member's wall clock minus our monotonic clock, in milliseconds. This is unaffected by
    changes to our wall clock."""

    def observe(self, observation: Observation) -> None:
        """Update `contact` after an observation. This is the only place that changes it."""
        self.contact = _TRANSITIONS[observation].get(self.contact, self.contact)

    @property
    def responsive(self) -> bool:
        return self.contact is Contact.RESPONSIVE

    @property
    def unreachable(self) -> bool:
        return self.contact is Contact.UNREACHABLE

    @property
    def witness(self) -> str:
        """The ID of the node that we rely on to notice if this member fails, or "" if none."""
        return self.heard_through if self.record.gossip_endpoint else self.record.witness

    def mark_alive(self, now: float) -> None:
        """Record a sign of life, and cancel any pending suspicion.

        If the member is connected and responding, restart its `suspicion_timeout` countdown.
        Otherwise, stop the countdown, because we expect no frames from the member.
        """
        self.silence_start, self.pending_suspicion = now if self.responsive else None, ""

    def mark_renewed(self, now: float) -> None:
        """Note that the member has published a newer record, which shows that it is alive.

        Call this before updating `verdict`, because it checks whether the member was declared dead.
        """
        self.observe(Observation.RETURN if self.verdict is Verdict.DEAD else Observation.REFUTATION)
        self.since, self.failures, self.unwitnessed, self.unheard = now, 0, 0, False
        self.mark_alive(now)

    def postpone_suspicion(self, why: str) -> None:
        """Have `MemberTimeouts` suspect this member later, unless it shows a sign of life first."""
        self.pending_suspicion = why

    def mark_silent(self) -> None:
        """Record that this node has itself found the member unresponsive."""
        self.observe(Observation.SILENCE)
        self.pending_suspicion = ""

    def trust(self, until: float) -> None:
        """Keep the member active until `until`, so that it can refute a delayed suspicion.

        A grace period that is already running isn't extended.
        """
        self.trusted_until = self.trusted_until or until

    def end_trust(self) -> None:
        self.trusted_until = 0.0

    def mark_unheard(self, wall: int) -> None:
        self.unheard, self.silent_since = True, wall

    def mark_heard(self) -> None:
        self.unheard = False

    @property
    def status(self) -> Status:
        """The status that users see. The first rule that applies decides:

        1. A member that has left is inactive.
        2. A member that is `unheard` because this node is isolated is at least suspected.
        3. A member that responds to us, or is in its grace period (`trusted_until`), is active.
        4. Otherwise, the status follows from the gossiped verdict.

        A pending suspicion doesn't affect the status.
        """
        if self.record.left is not None:
            return Status.INACTIVE
        if self.unheard:
            return _STATUSES[max(self.verdict, Verdict.SUSPECTED)]
        return Status.ACTIVE if self.responsive or self.trusted_until else _STATUSES[self.verdict]

    @property
    def url(self) -> str | None:
        """The member's URL, or None if it has none that we may connect to."""
        url = self.record.gossip_endpoint
        return None if url and addresses.names_loopback(url) and not self.loopback else url


@lru_cache(maxsize=CACHED_RECORDS)
def read_row(text: bytes) -> tuple[Entry, PeerRecord]:
    """Decode and validate a member row. Raises `EntryFault` if it is invalid.

    The result is cached, because many peers send the same row.
    """
    entry = decode_entry(text, _LIMITS)
    sealed = None if entry.raw is None else msgspec.json.decode(entry.raw)
    if not isinstance(sealed, str):
        raise EntryFault("record")
    record = unseal(sealed)
    verdict = verdict_of(entry)
    lasts = verdict == Verdict.ALIVE and record.left is None
    if (
        (record.node_id, record.incarnation) != (entry.key, incarnation_of(entry))
        or lasts != (entry.expires_at is None)
        or (verdict == Verdict.ALIVE and entry.expires_at != record.left)
    ):
        raise EntryFault("record")
    return entry, record


def record_of(row: Entry) -> PeerRecord:
    """Return the record in a member row that `read_row` has already validated."""
    return read_row(encode_entry(row))[1]


def read_stored(peer: PeerRecord) -> tuple[Entry | None, PeerRecord]:
    """Return the row and record of a stored member. The row is None if missing or unreadable."""
    try:
        return read_row((peer.row or "").encode())
    except EntryFault:
        return None, msgspec.structs.replace(peer, last_seen=0, row=None)


class Verdicts:
    """Creates member rows with a new verdict, and computes their expiry in milliseconds."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.cleanup = round(context.config.cleanup_timeout * 1000)
        """How long a member has to refute a suspicion, and how long it stays listed after
        leaving."""
        self.lost_for = round(context.config.lost_for * 1000)
        """How long a dead member stays listed as lost, in milliseconds.

        After a member that left disappears from the list, its entry is also kept for this long.
        """

    def end_of_suspicion(self, begin: int) -> int:
        """Return the expiry time, rounded up, of a suspicion that starts at `begin`.

        Because of the rounding, nodes that suspect a member within a few seconds of each other
        usually choose the same expiry. Their suspicions are then equivalent, so each node needs to
        receive only one of them.
        """
        step = self.cleanup // SUSPICION_STEPS or 1
        return -(-(begin + self.cleanup) // step) * step

    def with_verdict(self, held: Entry, verdict: Verdict, since: int, until: int) -> Entry:
        """Return a copy of a member row with a new verdict and the same incarnation."""
        version = row_version(incarnation_of(held), verdict)
        return Entry(held.key, version, held.raw, until, since, self._context.config.node_id)

    def forgotten(self, held: Entry) -> Entry:
        """Return a copy of a member row that marks the member as forgotten."""
        wall = self._context.now.wall
        return self.with_verdict(held, Verdict.FORGOTTEN, wall, wall + self.cleanup + self.lost_for)

    def last_step(self, row: Entry) -> int:
        """Return when a membership entry (row) is due for removal, as Unix milliseconds.

        For a suspected member, assume that the suspicion expires and that the member is then listed
        as lost for `lost_for`. Return 0 if the row has no expiry.
        """
        return (row.expires_at or 0) + self.lost_for * (verdict_of(row) is Verdict.SUSPECTED)

    def next_step(self, row: Entry, record: PeerRecord) -> int | None:
        """Return when the status in this row next times out, or None if it never does."""
        if row.expires_at is None:
            return None
        left = record.left is not None or verdict_of(row) is Verdict.FORGOTTEN
        return row.expires_at - self.lost_for if left else row.expires_at
