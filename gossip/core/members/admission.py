"""Admission: the two ends of a link authenticate each other, and agree on encryption keys.

Theory of operation. Once for each link, before anything else is accepted on it:

    dialer                       acceptor
      join, with a nonce      ─▶
                              ◀─ challenge, with a nonce and a share
      proof, with a share     ─▶
                              ◀─ proof
      join                    ─▶ then everything as without admission

A *share* is an ephemeral X25519 public key. `admission_rules` says what a proof covers. The dialer
proves itself only to a node that says that it serves at the dialed address. Otherwise a node at an
abandoned address could forward the proof to a member, and speak for both. Instead, the dialer
learns where the member is, and dials that.

Each end encrypts all that follows its proof (`gossip.core.wire.ciphers`). Older releases neither
offer nor take a share, and their links stay in the clear.

The first `join` comes in the clear, and the proofs cover only its id and its greeting. So the
acceptor takes nothing else from it, and waits for the second. Under `accept`, a dialer of release
0.3.0 or before sends no second one. It joins with the signed record of its first.

Under `require` we send a stranger nothing but these frames. The servers count on that to learn
when a peer has proved itself (`gossip.runtime.websocket.UnprovenInput`).

If the keys change, the acceptor sends a new challenge on the same link, which keeps its encryption.

    ISO/IEC 9798-3 and 9798-4: mutual authentication in three passes; FIPS 196.
"""

from collections.abc import Callable, Iterator
from math import inf

import msgspec

from gossip.core.context import CloseCode, Context
from gossip.core.effects import NoticeKind
from gossip.core.errors import EntryFault
from gossip.core.events import LinkId
from gossip.core.health import Problem
from gossip.core.links import Link, PeerCredentials
from gossip.core.members.admission_rules import (
    ACCEPTOR,
    DIALER,
    Admission,
    ClusterKey,
    Handshake,
    Rules,
)
from gossip.core.members.dial_scheduler import DialScheduler
from gossip.core.members.member import read_row
from gossip.core.members.member_table import MemberTable
from gossip.core.members.reconnect import CLOSE_REASONS, Reconnector
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.wire import addresses, messages
from gossip.core.wire.ciphers import KEY_SIZE, KeyPair
from gossip.core.wire.encoding import encode_entry, framed
from gossip.core.wire.messages import Envelope, Greeting, Join

PROOF_TIMEOUT = 5.0
"""Seconds for a new peer to authenticate."""
LOG_INTERVAL = 10.0
"""Seconds between two log lines about refused peers, however many come."""
_NONCE_SIZE = 32
_JOINS_AGAIN = "again-"
"""The beginning of the nonce of a dialer that sends a second `join`. The proofs of every release
cover the nonce, so a man in the middle cannot make us accept the first `join`."""
_NO_KEY = "it has no cluster key that this node accepts"
_UNLISTED = "it is not in the members file"
_BAD_SHARE = "its key for encryption is wrong"
_ID_TAKEN = "its id comes from the key of another member"


class AdmissionControl:
    """Challenges peers, sends our proofs, and refuses peers that fail to authenticate."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        reconnector: Reconnector,
        dials: DialScheduler,
        key: NodeKey,
    ) -> None:
        self._context = context
        self._table = table
        self._reconnector = reconnector
        self._dials = dials
        self._key = key
        self._handshakes: dict[LinkId, Handshake] = {}
        self._logged_at = -inf
        self._changed_at = -inf
        self.on_authenticated: Callable[[Link, Join | None], None] = lambda *_: None
        """Called with each link whose ends have exchanged their proofs. If its dialer sends no
        second `join`, also with the signed part of the first."""

    @property
    def _rules(self) -> Rules:
        return self._context.rules

    def awaits_proof(self, link: Link) -> bool:
        """Whether the other end must still authenticate before anything else."""
        return link.proven is None and self._rules.mode is Admission.REQUIRE

    def accepts_before_proof(self, message: Envelope) -> bool:
        """Whether we accept this message from an unauthenticated peer."""
        first = Join | messages.Challenge | messages.Proof
        return message.ttl == 0 and isinstance(message.body, first)

    # Our first `join`

    def greeting(self, link: Link) -> Greeting:
        """The part of our `join` on this link that is for admission."""
        if self._rules.mode is Admission.OFF or link.dialed is None:
            return Greeting(self._rules.cluster)
        if link.id not in self._handshakes:
            nonce = _JOINS_AGAIN + self._context.rng.randbytes(_NONCE_SIZE).hex()
            self._handshakes[link.id] = Handshake(
                dialer=self._context.config.node_id,
                greeting=Greeting(self._rules.cluster, self._key.public, nonce),
            )
        return self._handshakes[link.id].greeting

    # The `join` of the other end

    def applies_to(self, link: Link, join: Join) -> bool:
        """Whether admission checks this `join`. A legacy node cannot authenticate."""
        return bool(join.row or join.greeting.nonce) or self.awaits_proof(link)

    def try_admit(self, link: Link, join: Join) -> bool:
        """Return True to accept this `join` now. Otherwise send a challenge, or close the link."""
        if link.joined:
            return True
        handshake = self._handshakes.get(link.id)
        if link.dialed is None and handshake is not None and handshake.challenge:
            self._context.refuse("admission")
            return False
        reason = self._check_cluster(join.greeting.cluster)
        if reason is None:
            can_prove = link.dialed is None and handshake is None and join.greeting.nonce
            if can_prove and self._rules.mode is not Admission.OFF:
                self._handshakes[link.id] = Handshake(
                    dialer=join.record.node_id,
                    greeting=join.greeting,
                    node_id=join.record.node_id,
                    node_key=join.greeting.node_key,
                    offered=self._key_pair(),
                    record=join.record,
                    row=None if join.greeting.nonce.startswith(_JOINS_AGAIN) else join.row,
                )
                self._challenge(link)
                return False
            reason = self._check_join(link, join)
        if reason is not None:
            self.refuse(link, reason, join.record)
        return reason is None

    def _check_cluster(self, cluster: str) -> str | None:
        """Why we refuse a node with this cluster name, or None.

        A node without a name is refused only if proofs are required. Otherwise the first node that
        gets a name would leave its cluster.
        """
        ours, strict = self._rules.cluster, self._rules.mode is Admission.REQUIRE
        if cluster == ours or not ours or not (cluster or strict):
            return None
        return f"it belongs to {cluster or 'a cluster without a name'}"

    def _check_join(self, link: Link, join: Join) -> str | None:
        """Why we refuse a full `join`, or None."""
        node_id, proven = join.record.node_id, link.proven
        if self.awaits_proof(link):
            return "it proves nothing"
        if join.row is None:
            return "it asks for a proof, and this node has no keys"
        if proven is not None:
            same = (node_id, _node_key(join.row)) == (proven.node_id, proven.node_key)
            return None if same else "it proved to be another node"
        if self._context.links.proven(node_id):
            return "it proves nothing, and the node with its id did"
        return None

    def _key_pair(self) -> KeyPair:
        return KeyPair(self._context.rng.randbytes(KEY_SIZE))

    def _challenge(self, link: Link) -> None:
        """Send a challenge to the node that dialed us."""
        rules, config, handshake = self._rules, self._context.config, self._handshakes[link.id]
        # From another machine a loopback address leads elsewhere.
        url = config.gossip_endpoint or ""
        serves = url and (link.loopback or not addresses.names_loopback(url))
        challenge = messages.Challenge(
            config.node_id,
            self._key.public,
            self._context.rng.randbytes(_NONCE_SIZE),
            rules.cluster,
            (url,) if serves else (),
            rules.key_names,
            b"" if handshake.offered is None else handshake.offered.share,
        )
        handshake.challenge = framed(challenge)
        self._context.send([link], handshake.challenge)

    # Proofs

    def on_challenge(self, link: Link, challenge: messages.Challenge, frame: bytes) -> None:
        """Respond to the challenge of the node that we dialed."""
        handshake, url = self._handshakes.get(link.id), link.dialed
        if handshake is None or handshake.challenge or url is None:
            self._context.refuse("admission")
            return
        limits = self._context.config.limits
        urls = [own for each in challenge.urls if (own := addresses.gossip_url(each, limits))]
        reason = self._check_cluster(challenge.cluster)
        if (link.joined or handshake.node_id) and not _may_challenge_again(
            link, handshake, challenge
        ):
            reason = "it asks for another proof, and not as the node that joined"
        elif not self._rules.allows(challenge.id, challenge.node_key):
            reason = _UNLISTED
        elif (
            self.awaits_proof(link) and self._rules.keys and self._key_among(challenge.keys) is None
        ):
            reason = _NO_KEY
        elif self.awaits_proof(link) and not urls:
            # The acceptor withholds its loopback address if we came through a proxy.
            reason = (
                "it does not say where it may be dialed: it needs GOSSIP_PUBLIC_URL, with a name"
                " other than localhost if it is behind a proxy"
            )
        if reason is not None:
            self.refuse(link, reason, challenge.id)
            return
        handshake.challenge = frame
        handshake.node_id, handshake.node_key = challenge.id, challenge.node_key
        if any(addresses.place(own) == addresses.place(url) for own in urls):
            self._respond_to_challenge(link, handshake, challenge)
        elif self.awaits_proof(link):
            self._reconnector.follow_redirect(link, urls[0], challenge.id)
        else:
            # No proof is required, so this link stays until one to the node's own address has
            # proved itself.
            self._send_empty_proof(link)
            if urls:
                self._dials.dial(urls[0], loopback=link.loopback, anew=True)

    def _respond_to_challenge(
        self, link: Link, handshake: Handshake, challenge: messages.Challenge
    ) -> None:
        """Send our proof as the dialer, and encrypt from then on if the acceptor offers that."""
        if not challenge.share:
            self._prove(link, handshake, DIALER, challenge.keys)
            return
        ours = self._key_pair()
        handshake.share = ours.share
        ciphers = handshake.agree(ours, challenge.share, self._key_among(challenge.keys))
        if ciphers is None:
            self.refuse(link, _BAD_SHARE, challenge.id)
            return
        self._prove(link, handshake, DIALER, challenge.keys)
        link.send_cipher, handshake.receive_cipher = ciphers

    def _respond_to_proof(self, link: Link, handshake: Handshake, proof: messages.Proof) -> None:
        """Send our proof as the acceptor, and encrypt from then on if the dialer took the offer."""
        if not proof.signature:
            # Our proof could be passed on to the dialer whose `join` this was.
            self._send_empty_proof(link)
        elif handshake.offered is None or not handshake.share:
            self._prove(link, handshake, ACCEPTOR, (proof.key,))
        elif both := handshake.agree(handshake.offered, proof.share, self._key_among((proof.key,))):
            self._prove(link, handshake, ACCEPTOR, (proof.key,))
            link.receive_cipher, link.send_cipher = both
        else:
            self.refuse(link, _BAD_SHARE, handshake.who)

    def _key_among(self, names: tuple[str, ...]) -> ClusterKey | None:
        """Our first cluster key that has one of these names."""
        return next((key for key in self._rules.keys if key.name in names), None)

    def _prove(self, link: Link, handshake: Handshake, role: bytes, keys: tuple[str, ...]) -> None:
        """Send our proof, with the first of our cluster keys that has one of these names."""
        proof = handshake.prove(role, self._key, self._key_among(keys))
        self._context.send([link], framed(proof))

    def _send_empty_proof(self, link: Link) -> None:
        self._context.send([link], framed(messages.Proof()))

    def on_proof(self, link: Link, proof: messages.Proof) -> None:
        """Check the proof of the other end. It is empty if that end proves nothing."""
        handshake = self._handshakes.get(link.id)
        if handshake is None or not handshake.challenge:
            self._context.refuse("admission")
            return
        accepted = link.dialed is None
        if handshake.offered is not None and proof.signature:
            handshake.share = proof.share
        self._handshakes[link.id] = handshake.finished()
        if handshake.share and link.peer is not None:
            # Anybody could have sent that `join`, since it came in the clear.
            self.refuse(link, "it joined before its proof", handshake.who)
            return
        if proof.signature or self.awaits_proof(link):
            reason = self._check_proof(handshake, proof, DIALER if accepted else ACCEPTOR)
            if reason is not None:
                self.refuse(link, reason, handshake.who)
                return
            by_file = self._rules.members is not None and not self._rules.keys
            listed = self._rules.lists(handshake.node_id, handshake.node_key)
            if listed and (proof.key or by_file):
                link.proven = PeerCredentials(handshake.node_id, handshake.node_key, proof.key)
        if accepted:
            self._respond_to_proof(link, handshake, proof)
        elif handshake.receive_cipher is not None:
            link.receive_cipher = handshake.receive_cipher
        if not link.closing:
            self._complete(link, handshake)

    def _complete(self, link: Link, handshake: Handshake) -> None:
        try:
            join = None if handshake.row is None else self._signed_join(handshake.row)
        except EntryFault:
            self.refuse(link, "its record is wrong", handshake.who)
            return
        if join is not None and (reason := self._check_join(link, join)):
            self.refuse(link, reason, handshake.who)
        else:
            self.on_authenticated(link, join)

    def _signed_join(self, text: bytes) -> Join:
        """A `join` with nothing but what a node has signed in this row. Raises `EntryFault`."""
        if len(text) > self._context.config.limits.row:
            # `read_row` would cache the whole text.
            raise EntryFault("record")
        row, record = read_row(text)
        if row.expires_at is not None:
            # Anybody can add a verdict to a row, and a node that has left does not dial.
            raise EntryFault("record")
        signed = Entry(row.key, row.version, row.value, None, self._context.now.wall, row.key)
        return Join(record, encode_entry(signed))

    def _check_proof(self, handshake: Handshake, proof: messages.Proof, role: bytes) -> str | None:
        rules, key = self._rules, self._key_among((proof.key,))
        if key is None and (proof.key or (rules.keys and rules.mode is Admission.REQUIRE)):
            return _NO_KEY
        if not rules.allows(handshake.node_id, handshake.node_key):
            return _UNLISTED
        if self._table.reserved_ids.belongs_to_another(handshake.node_id, handshake.node_key):
            return _ID_TAKEN
        return handshake.find_fault(role, proof, key)

    # Refusing

    def refuse(self, link: Link, reason: str, who: PeerRecord | str = "") -> None:
        """Close a link that is not admitted, and log the reason."""
        self._log_refusal(link, reason, who)
        self._context.close(link, CloseCode.NOT_ADMITTED, "not admitted")

    def _log_refusal(self, link: Link, reason: str, who: PeerRecord | str) -> None:
        context = self._context
        context.refuse("admission")
        if context.now.monotonic - self._logged_at < LOG_INTERVAL:
            return
        self._logged_at = context.now.monotonic
        name = ""
        if isinstance(who, PeerRecord):
            reason = f"{reason} ({who.gossip_endpoint})" if who.gossip_endpoint else reason
            name, who = who.name, who.node_id
        context.notice(NoticeKind.NOT_ADMITTED, who or link.dialed or "a stranger", reason, name)

    def closed(self, link: Link, code: int | None) -> None:
        """Forget a link that is gone. Log it if the node that dialed us refused us."""
        handshake = self._handshakes.pop(link.id, None)
        if handshake is None or link.dialed is not None or link.closed_with is not None:
            return
        if code == CloseCode.NOT_ADMITTED:
            member = self._table.get(link.peer or "")
            self._log_refusal(link, CLOSE_REASONS[code], member.record if member else handshake.who)

    def change(self, rules: Rules) -> None:
        """Apply new admission rules."""
        self._context.rules = rules
        self._changed_at = self._context.now.monotonic
        # First close the links of excluded nodes. Otherwise our new row tells them that no member
        # they know shares a key with them.
        self.tick()
        if rules.key_names != self._context.me.cluster_keys:
            self._context.me = msgspec.structs.replace(
                self._context.me, cluster_keys=rules.key_names
            )
            self._table.own.renew()

    def tick(self) -> None:
        """Close the links of peers that did not authenticate in time, or whose proof is void."""
        if self._rules.mode is Admission.OFF:
            return
        cutoff = self._context.now.monotonic - PROOF_TIMEOUT
        for link in self._context.links:
            if self.awaits_proof(link) and not link.joined:
                # A slow proof is not a wrong one. `Node` times our own dials out, as without keys.
                if link.dialed is None and link.opened <= cutoff:
                    self._context.refuse("links")
                    self._context.close(link, CloseCode.TOO_MANY, "no proof in time")
            elif (reason := self._check_link(link, cutoff)) is not None:
                self.refuse(link, reason, link.peer or "")
            elif link.dialed is None and self._has_better_key(link):
                self._challenge(link)

    def _check_link(self, link: Link, cutoff: float) -> str | None:
        """Why the other end of a link may no longer take part, or None."""
        proven = link.proven
        if proven is None:
            return "it proves nothing" if self.awaits_proof(link) else None
        if not self._rules.allows(proven.node_id, proven.node_key):
            return _UNLISTED
        if self._table.reserved_ids.belongs_to_another(proven.node_id, proven.node_key):
            return _ID_TAKEN
        if not self._rules.keys or proven.cluster_key in self._rules.key_names:
            return None
        # A peer that says that it has another of our keys gets a moment to prove it.
        return None if self._changed_at > cutoff and self._common_key(link) else _NO_KEY

    def _common_key(self, link: Link) -> str | None:
        """The name of the cluster key with which the other end would prove itself now."""
        member = self._table.get(link.peer or "")
        return None if member is None else self._rules.accepted(member.record.cluster_keys)

    def _has_better_key(self, link: Link) -> bool:
        handshake = self._handshakes.get(link.id)
        if link.proven is None or handshake is None or handshake.challenge:
            return False
        return self._common_key(link) not in (None, link.proven.cluster_key)

    def reasons(self) -> Iterator[str]:
        """Yield health reasons: unauthenticated peers, and clear links beside encrypted ones."""
        links = self._context.links.best()
        if self._rules.mode is Admission.ACCEPT:
            names = sorted(link.peer or "" for link in links if link.proven is None)
            if names:
                yield Problem.ADMISSION.reason(
                    f"{len(names)} peers proved nothing: {', '.join(names[:3])}"
                )
        clear = sorted(link.peer or "" for link in links if link.encryption == "none")
        if 0 < len(clear) < len(links):
            yield Problem.UNENCRYPTED.reason(
                f"the links to {len(clear)} peers: {', '.join(clear[:3])}"
            )


def _may_challenge_again(link: Link, handshake: Handshake, challenge: messages.Challenge) -> bool:
    """Whether to respond to a challenge that follows an earlier one, or a `join`.

    A member in between could pass on the first challenge of another node. Our response would have
    no share, and give it a link in the clear to that node, in our name.
    """
    same = (challenge.id, challenge.node_key) == (handshake.node_id, handshake.node_key)
    return link.joined and same and challenge.id == link.peer and not challenge.share


def _node_key(row: bytes) -> str:
    try:
        return read_row(row)[1].node_key
    except EntryFault:
        return ""
