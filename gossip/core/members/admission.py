"""Admission: the two ends of a link prove to each other that they may take part.

Theory of operation. Once for each link, before anything else is accepted on it:

    dialer                       acceptor
      join, with a nonce      ─▶
                              ◀─ challenge, with a nonce and a share
      proof, with a share     ─▶
                              ◀─ proof; then everything as without admission

`proofs` says what a proof covers. The dialer proves itself only to a node that says that it serves
at the dialed address. Otherwise a node at an abandoned address could forward the proof to a member,
and speak for both. Instead, the dialer learns where the member is, and dials that.

Each end encrypts all that follows its proof (`gossip.core.wire.ciphers`). Older releases neither
offer nor take a share, and their links stay in the clear.

If the keys change, the acceptor asks again on the same link, which keeps its encryption.

    ISO/IEC 9798-3 and 9798-4: mutual authentication in three passes; FIPS 196.
"""

from collections.abc import Callable, Iterator
from math import inf

import msgspec

from gossip.core.context import CloseCode, Context
from gossip.core.effects import NoticeKind
from gossip.core.errors import EntryFault
from gossip.core.events import LinkId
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
from gossip.core.members.reconnect import WHY_CLOSED, Reconnector
from gossip.core.members.record import NodeKey, PeerRecord
from gossip.core.wire import addresses, messages
from gossip.core.wire.ciphers import KEY_SIZE, KeyPair
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import Envelope, Greeting, Join

WITHIN = 5.0
"""Seconds for a stranger to prove itself."""
TOLD_EVERY = 10.0
"""Seconds between two log lines about strangers, however many come."""
_NONCE = 32
_NO_KEY = "it has no cluster key that this node accepts"
_UNLISTED = "it is not in the members file"
_BAD_SHARE = "its key for encryption is wrong"
_USURPS = "its id comes from the key of another member"


class AdmissionControl:
    """Asks for proofs, sends ours, and refuses peers that have none."""

    def __init__(
        self,
        context: Context,
        table: MemberTable,
        contacts: Reconnector,
        dials: DialScheduler,
        key: NodeKey,
    ) -> None:
        self._context = context
        self._table = table
        self._contacts = contacts
        self._dials = dials
        self._key = key
        self._handshakes: dict[LinkId, Handshake] = {}
        self._told_at = -inf
        self._changed_at = -inf
        self.passed: Callable[[Link, tuple[Envelope, Join] | None], None] = lambda _link, _join: (
            None
        )
        """Called with each link whose ends have exchanged their proofs, and the `join` that
        waits."""

    @property
    def _rules(self) -> Rules:
        return self._context.rules

    def awaits_proof(self, link: Link) -> bool:
        """Whether the other end is a stranger: it must prove itself before anything else."""
        return link.proven is None and self._rules.mode is Admission.REQUIRE

    def accepts_before_proof(self, message: Envelope) -> bool:
        """Whether we read this message from a stranger."""
        first = Join | messages.Challenge | messages.Proof
        return message.ttl == 0 and isinstance(message.body, first)

    # Our first `join`

    def greeting(self, link: Link) -> Greeting:
        """The part of our `join` on this link that is for admission."""
        if self._rules.mode is Admission.OFF or link.dialed is None:
            return Greeting(self._rules.cluster)
        if link.id not in self._handshakes:
            nonce = self._context.rng.randbytes(_NONCE).hex()
            self._handshakes[link.id] = Handshake(
                dialer=self._context.config.node_id,
                greeting=Greeting(self._rules.cluster, self._key.public, nonce),
            )
        return self._handshakes[link.id].greeting

    # The `join` of the other end

    def applies_to(self, link: Link, join: Join) -> bool:
        """Whether admission judges this `join`. That of a legacy node cannot prove anything."""
        return bool(join.row or join.greeting.nonce) or self.awaits_proof(link)

    def admits(self, link: Link, message: Envelope, join: Join) -> bool:
        """Whether to accept this `join` now. If not, we ask for a proof or close the link."""
        if link.joined:
            return True
        handshake = self._handshakes.get(link.id)
        if link.dialed is None and handshake is not None and handshake.challenge:
            self._context.refuse("admission")
            return False
        why = self._why_foreign(join.greeting.cluster)
        if why is None:
            able = link.dialed is None and handshake is None and join.greeting.nonce
            if able and self._rules.mode is not Admission.OFF:
                self._handshakes[link.id] = Handshake(
                    dialer=join.record.node_id,
                    greeting=join.greeting,
                    node_id=join.record.node_id,
                    node_key=join.greeting.node_key,
                    offered=self._key_pair(),
                    record=join.record,
                    waiting=None if join.row is None else (message, join),
                )
                self._challenge(link)
                return False
            why = self._why_not(link, join)
        if why is not None:
            self.refuse(link, why, join.record)
        return why is None

    def _why_foreign(self, cluster: str) -> str | None:
        """Why we refuse a node with this cluster name, or None.

        A node without a name is refused only if proofs are required. Otherwise the first node that
        gets a name would leave its cluster.
        """
        ours, strict = self._rules.cluster, self._rules.mode is Admission.REQUIRE
        if cluster == ours or not ours or not (cluster or strict):
            return None
        return f"it belongs to {cluster or 'a cluster without a name'}"

    def _why_not(self, link: Link, join: Join) -> str | None:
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
        """Ask the node that dialed us for a proof."""
        rules, config, handshake = self._rules, self._context.config, self._handshakes[link.id]
        # From another machine a loopback address leads elsewhere.
        url = config.gossip_endpoint or ""
        serves = url and (link.loopback or not addresses.names_loopback(url))
        asked = messages.Challenge(
            config.node_id,
            self._key.public,
            self._context.rng.randbytes(_NONCE),
            rules.cluster,
            (url,) if serves else (),
            rules.key_names,
            b"" if handshake.offered is None else handshake.offered.share,
        )
        handshake.challenge = framed(asked)
        self._context.send([link], handshake.challenge)

    # Proofs

    def challenged(self, link: Link, asked: messages.Challenge, frame: bytes) -> None:
        """Answer the challenge of the node that we dialed."""
        handshake, url = self._handshakes.get(link.id), link.dialed
        if handshake is None or handshake.challenge or url is None:
            self._context.refuse("admission")
            return
        limits = self._context.config.limits
        urls = [own for each in asked.urls if (own := addresses.gossip_url(each, limits))]
        why = self._why_foreign(asked.cluster)
        if (link.joined or handshake.node_id) and not _may_ask_again(link, handshake, asked):
            why = "it asks for another proof, and not as the node that joined"
        elif not self._rules.lets_in(asked.id, asked.node_key):
            why = _UNLISTED
        elif self.awaits_proof(link) and self._rules.keys and self._key_among(asked.keys) is None:
            why = _NO_KEY
        elif self.awaits_proof(link) and not urls:
            # It keeps a loopback address to itself if we came through a proxy.
            why = (
                "it does not say where it may be dialed: it needs GOSSIP_PUBLIC_URL, with a name"
                " other than localhost if it is behind a proxy"
            )
        if why is not None:
            self.refuse(link, why, asked.id)
            return
        handshake.challenge = frame
        handshake.node_id, handshake.node_key = asked.id, asked.node_key
        if any(addresses.place(own) == addresses.place(url) for own in urls):
            self._answer(link, handshake, asked)
        elif self.awaits_proof(link):
            self._contacts.follow_redirect(link, urls[0], asked.id)
        else:
            # No proof is required, so this link stays until one to the node's own address has
            # proved itself.
            self._prove_nothing(link)
            if urls:
                self._dials.dial(urls[0], loopback=link.loopback, anew=True)

    def _answer(self, link: Link, handshake: Handshake, asked: messages.Challenge) -> None:
        """Send our proof as the dialer, and encrypt from then on if the acceptor offers that."""
        if not asked.share:
            self._prove(link, handshake, DIALER, asked.keys)
            return
        ours = self._key_pair()
        handshake.share = ours.share
        ciphers = handshake.agree(ours, asked.share, self._key_among(asked.keys))
        if ciphers is None:
            self.refuse(link, _BAD_SHARE, asked.id)
            return
        self._prove(link, handshake, DIALER, asked.keys)
        link.send_cipher, handshake.receive_cipher = ciphers

    def _answer_proof(self, link: Link, handshake: Handshake, proof: messages.Proof) -> None:
        """Send our proof as the acceptor, and encrypt from then on if the dialer took the offer."""
        if not proof.signature:
            # Our proof could be passed on to the dialer whose `join` this was.
            self._prove_nothing(link)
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

    def _prove_nothing(self, link: Link) -> None:
        self._context.send([link], framed(messages.Proof()))

    def proved(self, link: Link, proof: messages.Proof) -> None:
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
            why = self._why_unproved(handshake, proof, DIALER if accepted else ACCEPTOR)
            if why is not None:
                self.refuse(link, why, handshake.who)
                return
            by_file = self._rules.members is not None and not self._rules.keys
            listed = self._rules.lists(handshake.node_id, handshake.node_key)
            if listed and (proof.key or by_file):
                link.proven = PeerCredentials(handshake.node_id, handshake.node_key, proof.key)
        if accepted:
            self._answer_proof(link, handshake, proof)
        elif handshake.receive_cipher is not None:
            link.receive_cipher = handshake.receive_cipher
        if not link.closing:
            self._pass(link, handshake)

    def _pass(self, link: Link, handshake: Handshake) -> None:
        unfit = handshake.waiting and self._why_not(link, handshake.waiting[1])
        if unfit:
            self.refuse(link, unfit, handshake.who)
        else:
            self.passed(link, handshake.waiting)

    def _why_unproved(self, handshake: Handshake, proof: messages.Proof, role: bytes) -> str | None:
        rules, key = self._rules, self._key_among((proof.key,))
        if key is None and (proof.key or (rules.keys and rules.mode is Admission.REQUIRE)):
            return _NO_KEY
        if not rules.lets_in(handshake.node_id, handshake.node_key):
            return _UNLISTED
        if self._table.belongs_to_another(handshake.node_id, handshake.node_key):
            return _USURPS
        return handshake.find_fault(role, proof, key)

    # Refusing

    def refuse(self, link: Link, why: str, who: PeerRecord | str = "") -> None:
        """Close a link that is not admitted, and tell the operator why."""
        self._tell(link, why, who)
        self._context.close(link, CloseCode.NOT_ADMITTED, "not admitted")

    def _tell(self, link: Link, why: str, who: PeerRecord | str) -> None:
        context = self._context
        context.refuse("admission")
        if context.now.monotonic - self._told_at < TOLD_EVERY:
            return
        self._told_at = context.now.monotonic
        name = ""
        if isinstance(who, PeerRecord):
            why = f"{why} ({who.gossip_endpoint})" if who.gossip_endpoint else why
            name, who = who.name, who.node_id
        context.notice(NoticeKind.NOT_ADMITTED, who or link.dialed or "a stranger", why, name)

    def closed(self, link: Link, code: int | None) -> None:
        """Forget a link that is gone. Tell if the node that dialed us did not let us in."""
        handshake = self._handshakes.pop(link.id, None)
        if handshake is None or link.dialed is not None or link.closed_with is not None:
            return
        if code == CloseCode.NOT_ADMITTED:
            self._tell(link, WHY_CLOSED[code], handshake.who)

    def change(self, rules: Rules) -> None:
        """Apply new rules about who may take part."""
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
        """Close the links of silent strangers, and of peers whose proof is not valid any more."""
        if self._rules.mode is Admission.OFF:
            return
        late = self._context.now.monotonic - WITHIN
        for link in self._context.links:
            why = self._why_over(link, late)
            if why is not None:
                self.refuse(link, why, link.peer or "")
            elif link.dialed is None and self._has_better_key(link):
                self._challenge(link)

    def _why_over(self, link: Link, late: float) -> str | None:
        """Why the other end of a link may no longer take part, or None."""
        proven = link.proven
        if proven is None:
            over = self.awaits_proof(link) and (link.joined or link.opened <= late)
            return "it proves nothing" if over else None
        if not self._rules.lets_in(proven.node_id, proven.node_key):
            return _UNLISTED
        if self._table.belongs_to_another(proven.node_id, proven.node_key):
            return _USURPS
        if not self._rules.keys or proven.cluster_key in self._rules.key_names:
            return None
        # A peer that says that it has another of our keys gets a moment to prove it.
        return None if self._changed_at > late and self._common_key(link) else _NO_KEY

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
        """The health reasons about peers without a proof, or without the others' encryption."""
        links = self._context.links.best()
        if self._rules.mode is Admission.ACCEPT:
            names = sorted(link.peer or "" for link in links if link.proven is None)
            if names:
                yield f"admission: {len(names)} peers proved nothing: {', '.join(names[:3])}"
        clear = sorted(link.peer or "" for link in links if link.encryption == "none")
        if 0 < len(clear) < len(links):
            yield f"unencrypted: the links to {len(clear)} peers: {', '.join(clear[:3])}"


def _may_ask_again(link: Link, handshake: Handshake, asked: messages.Challenge) -> bool:
    """Whether to answer a challenge that follows an earlier one, or a `join`.

    A member in between could pass on the first challenge of another node. Our answer would have no
    share, and give it a link in the clear to that node, in our name.
    """
    same = (asked.id, asked.node_key) == (handshake.node_id, handshake.node_key)
    return link.joined and same and asked.id == link.peer and not asked.share


def _node_key(row: bytes) -> str:
    try:
        return read_row(row)[1].node_key
    except EntryFault:
        return ""
