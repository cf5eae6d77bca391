"""Admission: both ends of a connection authenticate each other, and agree on encryption keys.

This handshake runs at the start of a connection if both nodes support it, and neither has the
admission mode `off`. In `require` mode, no other message is accepted until the handshake ends. The
*dialer* is the node that opened the connection, and the *acceptor* is the other node.

    dialer                       acceptor
      join, with a nonce      ─▶
                              ◀─ challenge, with a nonce and a share
      proof, with a share     ─▶
                              ◀─ proof
      join                    ─▶ the rest is the same as without authentication

A *share* is an ephemeral X25519 public key. A *proof* authenticates its sender, and is described in
`admission_rules`.

The dialer sends its proof only if the challenge lists the dialed address as the acceptor's own.
Otherwise, an attacker at a member's old address could relay the proof to that member, and
impersonate both nodes. If the addresses differ, the dialer connects to the address in the challenge
instead.

Each node encrypts everything that it sends after its proof (see `gossip.core.wire.ciphers`).

The first `join` is unencrypted, and the proofs cover only its node ID and its greeting. The
acceptor therefore trusts none of its other fields, and waits for the second `join`.

In `require` mode, we send only these handshake frames to an unauthenticated peer. The servers rely
on this to detect when a peer has authenticated (see `gossip.runtime.websocket.UnprovenInput`).

After a cluster key rotation, the acceptor sends a new challenge on the same connection. The
connection keeps its encryption keys.

    ISO/IEC 9798-3 and 9798-4: mutual authentication in three passes; FIPS 196.
"""

from collections.abc import Callable, Iterator
from math import inf

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link, PeerCredentials
from gossip.core.members import addresses
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.peering.dial_failures import SAME_KEY
from gossip.core.peering.dial_scheduler import MAX_BACKOFF, DialScheduler
from gossip.core.peering.reconnect import Reconnector
from gossip.core.roster.member import read_row
from gossip.core.trust import rejections
from gossip.core.trust.admission_rules import (
    ACCEPTOR,
    DIALER,
    Admission,
    ClusterKey,
    Handshake,
    Rules,
)
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire import messages
from gossip.core.wire.ciphers import KEY_SIZE, KeyPair
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Envelope, Greeting, Join

PROOF_TIMEOUT = 5.0
"""How many seconds a peer has to authenticate on an incoming connection in `require` mode, or to
authenticate again after we removed its cluster key."""
LOG_INTERVAL = 10.0
"""The minimum number of seconds between two log messages about refused peers."""
_MAX_REFUSALS = 100
"""How many distinct log messages about refused peers to remember."""
_NONCE_SIZE = 32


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
        self._refusals = BoundedDict[str, float](_MAX_REFUSALS)
        """The monotonic time at which each message about a refused peer was last logged."""
        self._changed_at = -inf
        self.on_authenticated: Callable[[Link], None] = lambda _: None
        """Called when the first handshake on a connection that we opened has ended."""

    @property
    def _rules(self) -> Rules:
        return self._context.rules

    def awaits_proof(self, link: Link) -> bool:
        """Return True if the peer must authenticate before it may send other messages."""
        must = self._rules.mode is Admission.REQUIRE or self._is_stranger(link)
        return must and link.proven is None

    def _is_stranger(self, link: Link) -> bool:
        """Return True if this peer would need a cluster key, but this node has none."""
        return self._rules.local_only and not link.loopback

    def accepts_before_proof(self, message: Envelope) -> bool:
        """Whether we accept this message from a peer that is still required to authenticate."""
        first = Join | messages.Challenge | messages.Proof
        return message.ttl == 0 and isinstance(message.body, first)

    # Sending the first `join`

    def greeting(self, link: Link) -> Greeting:
        """Return the authentication fields for our `join` on this connection."""
        if self._rules.local_only and link.dialed is not None:
            # Without a cluster key, nothing else stops us from joining an unrelated node that has
            # taken over a member's port.
            return Greeting(self._rules.cluster, to=self._dials.expected_at(link.dialed))
        if self._rules.mode is Admission.OFF or link.dialed is None:
            return Greeting(self._rules.cluster)
        if link.id not in self._handshakes:
            nonce = self._context.rng.randbytes(_NONCE_SIZE).hex()
            self._handshakes[link.id] = Handshake(
                dialer=self._context.config.node_id,
                greeting=Greeting(self._rules.cluster, self._key.public, nonce),
            )
        return self._handshakes[link.id].greeting

    # Receiving a peer's `join`

    def applies_to(self, link: Link, join: Join) -> bool:
        """Return True if this `join` must pass the admission checks.

        Legacy nodes can't authenticate, so their `join` is checked only if authentication is
        required.
        """
        return bool(join.row or join.greeting.nonce) or self.awaits_proof(link)

    def try_admit(self, link: Link, join: Join) -> bool:
        """Return True to accept this `join` now.

        Otherwise, send a challenge or close the link. A `join` that arrives while our first
        challenge is unanswered is ignored.
        """
        if link.joined:
            return True
        handshake = self._handshakes.get(link.id)
        if link.dialed is None and handshake is not None and handshake.challenge:
            self._context.refuse("admission")
            return False
        reason = self._check_cluster(join.greeting.cluster)
        if join.greeting.to not in ("", self._context.config.node_id):
            reason = rejections.WANTS_ANOTHER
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
                )
                self._challenge(link)
                return False
            reason = self._check_join(link, join)
        if reason is not None:
            self.refuse(link, reason, join.record)
        return reason is None

    def _check_cluster(self, cluster: str) -> str | None:
        """Return the reason to refuse a node with this cluster name, or None to accept it.

        A node without a cluster name is refused only if authentication is required. This lets an
        operator name an existing cluster one node at a time, without disconnecting the first node.
        """
        ours, strict = self._rules.cluster, self._rules.mode is Admission.REQUIRE
        if cluster == ours or not ours or not (cluster or strict):
            return None
        return rejections.other_cluster(cluster, ours)

    def _check_join(self, link: Link, join: Join) -> str | None:
        """Check a `join` for which we send no challenge. Return why to refuse it, or None."""
        node_id, proven = join.record.node_id, link.proven
        if self.awaits_proof(link):
            # A gossipnode node that has a cluster key sends a nonce. If we dialed, it has sent a
            # challenge instead.
            keyless = self._rules.keys and join.row and not join.greeting.nonce
            tried = link.id in self._handshakes and self._handshakes[link.id].node_id
            return rejections.NO_KEY if keyless and not tried else rejections.UNAUTHENTICATED
        if join.row is None:
            return rejections.WANTS_AUTHENTICATION
        if proven is not None:
            same = (node_id, _node_key(join.row)) == (proven.node_id, proven.node_key)
            return None if same else rejections.OTHER_IDENTITY
        if self._context.links.proven(node_id):
            return rejections.ID_AUTHENTICATED
        return None

    def _key_pair(self) -> KeyPair:
        return KeyPair(self._context.rng.randbytes(KEY_SIZE))

    def _challenge(self, link: Link) -> None:
        """Send a challenge to the node that dialed us."""
        rules, config, handshake = self._rules, self._context.config, self._handshakes[link.id]
        # Announce a loopback URL only to peers on this machine. On another machine, that URL
        # wouldn't lead to this node.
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
            reason = rejections.OTHER_CHALLENGER
        elif not self._rules.allows(challenge.id, challenge.node_key):
            reason = rejections.UNLISTED
        elif (
            self.awaits_proof(link) and self._rules.keys and self._key_among(challenge.keys) is None
        ):
            reason = rejections.OTHER_KEY
        elif self.awaits_proof(link) and not urls:
            # The acceptor omits a loopback URL from its challenge if we connected through a proxy.
            reason = rejections.NO_PUBLIC_URL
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
            # We dialed an address that isn't the peer's public URL, so decline to authenticate
            # here. The `accept` mode allows us to keep this connection anyway. If the peer has a
            # public URL, dial that URL to replace this connection with an authenticated one.
            self._send_empty_proof(link)
            if urls:
                self._dials.dial(urls[0], loopback=link.loopback, anew=True)

    def _respond_to_challenge(
        self, link: Link, handshake: Handshake, challenge: messages.Challenge
    ) -> None:
        """Send our proof as the dialer, and start encrypting."""
        if link.joined:
            # This challenge follows a key rotation, and the connection keeps its encryption keys.
            self._prove(link, handshake, DIALER, challenge.keys)
            return
        ours = self._key_pair()
        handshake.share = ours.share
        ciphers = handshake.agree(ours, challenge.share, self._key_among(challenge.keys))
        if ciphers is None:
            self.refuse(link, rejections.BAD_SHARE, challenge.id)
            return
        self._prove(link, handshake, DIALER, challenge.keys)
        link.send_cipher, handshake.receive_cipher = ciphers

    def _respond_to_proof(self, link: Link, handshake: Handshake, proof: messages.Proof) -> None:
        """Send our proof as the acceptor, and start encrypting."""
        if not proof.signature:
            # The peer declined to authenticate, so we decline too. The peer could be an attacker
            # that forwarded another node's `join`, and wants our proof to impersonate us to that
            # node.
            self._send_empty_proof(link)
        elif handshake.offered is None:
            # This proof follows a key rotation, and the connection keeps its encryption keys.
            self._prove(link, handshake, ACCEPTOR, (proof.key,))
        elif both := handshake.agree(handshake.offered, proof.share, self._key_among((proof.key,))):
            self._prove(link, handshake, ACCEPTOR, (proof.key,))
            link.receive_cipher, link.send_cipher = both
        else:
            self.refuse(link, rejections.BAD_SHARE, handshake.who)

    def _key_among(self, names: tuple[str, ...]) -> ClusterKey | None:
        """Return our first cluster key whose name is in `names`, or None."""
        return next((key for key in self._rules.keys if key.name in names), None)

    def _prove(self, link: Link, handshake: Handshake, role: bytes, keys: tuple[str, ...]) -> None:
        """Send our proof, made with the first of our cluster keys whose name is in `keys`."""
        proof = handshake.prove(role, self._key, self._key_among(keys))
        self._context.send([link], framed(proof))

    def _send_empty_proof(self, link: Link) -> None:
        self._context.send([link], framed(messages.Proof()))

    def on_proof(self, link: Link, proof: messages.Proof) -> None:
        """Verify the peer's proof. An empty proof means that the peer declines to authenticate."""
        handshake = self._handshakes.get(link.id)
        if handshake is None or not handshake.challenge:
            self._context.refuse("admission")
            return
        accepted = link.dialed is None
        if handshake.offered is not None and proof.signature:
            handshake.share = proof.share
        self._handshakes[link.id] = handshake.finished()
        if handshake.share and link.peer is not None:
            # The peer joined before encryption started, so an attacker could have injected that
            # `join`. Don't let it take over the authenticated connection.
            self.refuse(link, rejections.EARLY_JOIN, handshake.who)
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
        elif not link.joined:
            link.receive_cipher = handshake.receive_cipher
            self.on_authenticated(link)

    def _check_proof(self, handshake: Handshake, proof: messages.Proof, role: bytes) -> str | None:
        rules, key = self._rules, self._key_among((proof.key,))
        if key is None and (proof.key or (rules.keys and rules.mode is Admission.REQUIRE)):
            return rejections.OTHER_KEY
        if not rules.allows(handshake.node_id, handshake.node_key):
            return rejections.UNLISTED
        if self._table.reserved_ids.belongs_to_another(handshake.node_id, handshake.node_key):
            return rejections.ID_TAKEN
        return handshake.find_fault(role, proof, key)

    # Refusing peers

    def refuse(self, link: Link, reason: str, who: PeerRecord | str = "") -> None:
        """Close the connection to a peer that is not admitted, and log why (rate-limited).

        `reason` is one of the texts in `rejections`.
        """
        if self._is_stranger(link):
            reason = rejections.NO_KEY_HERE
        self._log_refusal(link, who, f"Rejected {self._describe(link, who)} because {reason}")
        self._context.close(link, CloseCode.NOT_ADMITTED, "not admitted")

    def _log_refusal(self, link: Link, who: PeerRecord | str, detail: str) -> None:
        context = self._context
        context.refuse("admission")
        if context.now.monotonic - self._logged_at < LOG_INTERVAL:
            return
        self._logged_at = context.now.monotonic
        name = ""
        if isinstance(who, PeerRecord):
            name, who = who.name, who.node_id
        # A rejected peer keeps trying, but a terminal should show its rejection only once.
        repeated = self._logged_at - self._refusals.get(detail, -inf) < 2 * MAX_BACKOFF
        self._refusals[detail] = self._logged_at
        kind, subject = NoticeKind.NOT_ADMITTED, who or link.dialed or "a stranger"
        context.emit(Notice(kind, subject, detail, name, caused_by=kind if repeated else None))

    def _describe(self, link: Link, who: PeerRecord | str) -> str:
        """Return a peer's name and address for the log, as far as they are known."""
        if isinstance(who, PeerRecord):
            url = who.gossip_endpoint
            return f"{who.name} ({url})" if who.name and url else who.called
        address = addresses.host_and_port(link.dialed or "")
        return address or self._table.called(who) or "an unidentified client"

    def closed(self, link: Link, code: int | None) -> None:
        """Discard the handshake of a closed connection, and log if the dialer refused us."""
        handshake = self._handshakes.pop(link.id, None)
        if handshake is None or link.dialed is not None or link.closed_with is not None:
            return
        if code == CloseCode.NOT_ADMITTED:
            member = self._table.get(link.peer or "")
            who = member.record if member else handshake.who
            detail = f"{self._describe(link, who)} rejected this node, and its log says why."
            self._log_refusal(link, who, f"{detail} {SAME_KEY}")

    def change(self, rules: Rules) -> None:
        """Apply new admission rules."""
        self._context.rules = rules
        self._changed_at = self._context.now.monotonic
        # Disconnect the nodes that the new rules exclude before we publish which cluster keys we
        # now accept. Otherwise, an excluded node could conclude that no member shares its cluster
        # key any more, and start to suspect the members that refuse it.
        self.tick()
        if rules.key_names != self._context.me.cluster_keys:
            self._context.me = msgspec.structs.replace(
                self._context.me, cluster_keys=rules.key_names
            )
            self._table.own.renew()

    def tick(self) -> None:
        """Close connections whose authentication has timed out or is no longer valid.

        After a key rotation, this also asks peers to authenticate again with the new key.
        """
        if self._rules.mode is Admission.OFF and not self._rules.local_only:
            return
        cutoff = self._context.now.monotonic - PROOF_TIMEOUT
        for link in self._context.links:
            if self.awaits_proof(link) and not link.joined:
                # If an incoming peer doesn't authenticate in time, it may only be slow. So use the
                # close code `TOO_MANY` rather than `NOT_ADMITTED`. The timeout for outgoing
                # connections is in `HealthSweep`.
                if link.dialed is None and link.opened <= cutoff:
                    self._context.refuse("links")
                    self._context.close(link, CloseCode.TOO_MANY, "no proof in time")
            elif (reason := self._check_link(link, cutoff)) is not None:
                self.refuse(link, reason, link.peer or "")
            elif link.dialed is None and self._has_better_key(link):
                self._challenge(link)

    def _check_link(self, link: Link, cutoff: float) -> str | None:
        """Return the reason why the current rules exclude a connected peer, or None."""
        proven = link.proven
        if proven is None:
            return rejections.UNAUTHENTICATED if self.awaits_proof(link) else None
        if not self._rules.allows(proven.node_id, proven.node_key):
            return rejections.UNLISTED
        if self._table.reserved_ids.belongs_to_another(proven.node_id, proven.node_key):
            return rejections.ID_TAKEN
        if not self._rules.keys or proven.cluster_key in self._rules.key_names:
            return None
        # The peer authenticated with a cluster key that we no longer accept. If the peer has
        # another key that we do accept, give it `PROOF_TIMEOUT` seconds from the change of rules to
        # authenticate again.
        return (
            None if self._changed_at > cutoff and self._common_key(link) else rejections.OTHER_KEY
        )

    def _common_key(self, link: Link) -> str | None:
        """Return the name of the first cluster key in the peer's record that we also accept.

        If the peer opened the connection, this is the key that it would use to authenticate now.
        """
        member = self._table.get(link.peer or "")
        return None if member is None else self._rules.accepted(member.record.cluster_keys)

    def _has_better_key(self, link: Link) -> bool:
        handshake = self._handshakes.get(link.id)
        if link.proven is None or handshake is None or handshake.challenge:
            return False
        return self._common_key(link) not in (None, link.proven.cluster_key)

    def reasons(self) -> Iterator[str]:
        """Yield health warnings about unauthenticated peers and unencrypted connections.

        Unencrypted connections are reported only if some other connection is encrypted.
        """
        links = self._context.links.best()
        if self._rules.mode is Admission.ACCEPT:
            names = sorted(link.peer or "" for link in links if link.proven is None)
            if names:
                yield Problem.ADMISSION.reason(
                    f"{abbreviate(names, self._table.called)} joined without authenticating, which"
                    " GOSSIP_ADMISSION=accept allows. Give every node the cluster key."
                )
        clear = sorted(link.peer or "" for link in links if link.encryption == "none")
        if 0 < len(clear) < len(links):
            yield Problem.UNENCRYPTED.reason(
                f"Traffic to and from {abbreviate(clear, self._table.called)} isn't encrypted."
                " Set the cluster key there. A legacy node must be upgraded first."
            )


def _may_challenge_again(link: Link, handshake: Handshake, challenge: messages.Challenge) -> bool:
    """Return True if it is safe to answer a challenge that asks us to authenticate again.

    Call this if the peer has already sent a challenge or a `join` on this connection.

    The challenge must come from the node that joined on this connection. Otherwise, a malicious
    member could pass us a third node's challenge. Our response wouldn't start a key exchange, so
    the member could use the response to impersonate us to the third node on an unencrypted
    connection.
    """
    same = (challenge.id, challenge.node_key) == (handshake.node_id, handshake.node_key)
    return link.joined and same and challenge.id == link.peer and not challenge.share


def _node_key(row: bytes) -> str:
    try:
        return read_row(row)[1].node_key
    except EntryFault:
        return ""
