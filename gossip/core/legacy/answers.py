"""Reads the HTTP answers of legacy nodes."""

from collections.abc import Iterable
from typing import Any

import msgspec

from gossip.core.errors import FrameFault
from gossip.core.events import Fetched
from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.wire import fields
from gossip.core.wire.decoding import peer_record
from gossip.core.wire.elements import elements, entry_of, read_apart
from gossip.core.wire.fields import MALFORMED, WireRecord


class _State(msgspec.Struct, rename="camel"):
    node_id: Any = None
    version: Any = None
    data: msgspec.Raw = msgspec.Raw(b"{}")


class _StateAnswer(msgspec.Struct):
    state: _State


class _PeersAnswer(msgspec.Struct):
    peers: list[WireRecord]


class ResponseFault(FrameFault):
    """No answer came, or a useless one. `detail` says why, for people."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(reason)
        self.detail = detail


_state_answer = msgspec.json.Decoder(_StateAnswer).decode


class LegacySnapshot(msgspec.Struct, frozen=True):
    """The whole state of a legacy node."""

    node_id: str
    count: int
    """Updates that it has applied."""
    entries: Iterable[bytes]
    """Each still as JSON text, found as the caller iterates. `decode_entry` reads each alone."""


def decode_state(answer: Fetched, limits: Limits) -> LegacySnapshot:
    """Read the answer to `GET /gossip/state`. Raises `ResponseFault`."""
    try:
        found, data = read_apart(_state_answer, _body(answer), 2)
    except MALFORMED:
        found, data = _StateAnswer(_State()), None
    state, entries = found.state, bytes(data or found.state.data)
    if not fields.is_text(state.node_id, limits.node_id) or not entries.startswith(b"{"):
        raise ResponseFault("plain-state", "the answer is not the state of a node")
    count = fields.count(state.version) or 0
    return LegacySnapshot(state.node_id, count, map(entry_of, elements(entries)))


def _body(answer: Fetched) -> bytes:
    if answer.body is None:
        raise ResponseFault("fetch", answer.detail)
    return answer.body


def decode_own_record(answer: Fetched, limits: Limits) -> PeerRecord:
    """Read who answered `GET /gossip/peers`: a node lists itself first. Raises `ResponseFault`."""
    body = _body(answer)
    try:
        peers = msgspec.json.decode(body, type=_PeersAnswer).peers
    except MALFORMED:
        peers = []
    record = peer_record(peers[0], peers[0].node_id, limits) if peers else None
    if record is None:
        raise ResponseFault("plain-peers", "the answer is not the list of a node")
    return record
