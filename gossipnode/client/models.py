"""The client's data classes: entries, conditions, writes, changes, members, messages, health."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, Literal, Self

from gossipnode.client.errors import BadRequest

Copies = int | Literal["all"]
"""How many nodes must store a write, including the node that handles it. `"all"` means every node
that hasn't left the cluster, including suspected and lost ones.
"""

_NO_VALUE = sentinel("_NO_VALUE")
"""The default value of a `Write`. The default can't be `None`, because that means JSON's `null`."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A key together with its value, version and expiry time.

    An `Entry` is always truthy, even when the value is `False` or `None`.

    Attributes:
        key: The key.
        value: The value, decoded from JSON.
        version: The version of this value, which you can pass as `if_version` in a conditional
            write. When two writes conflict, the higher version wins on all nodes.
        expires_at: When the key expires, as Unix time in milliseconds, or `None` if it never does.
    """

    key: str
    value: Any
    version: int
    expires_at: int | None = None

    @property
    def data(self) -> Any:
        """An alias of `value`, matching the name of the decoded value in `gossip.services`."""
        return self.value


@dataclass(frozen=True, slots=True)
class Absent:
    """A condition for `only_if` that is met if the key doesn't exist.

    It is equivalent to `if_version=0`. The client doesn't accept the class of the same name from
    `gossip.services`.
    """


@dataclass(frozen=True, slots=True)
class AtVersion:
    """A condition for `only_if` that is met if the key currently has this version.

    The client doesn't accept the class of the same name from `gossip.services`.

    Attributes:
        version: The required version, which must be at least 1.
    """

    version: int


Condition = Absent | AtVersion


@dataclass(frozen=True, slots=True)
class Write:
    """One write or delete to pass to `Client.batch` or `AsyncClient.batch`.

    Attributes:
        key: The key to write or delete.
        value: The value to store. `None` is stored as JSON's `null`, and doesn't delete the key.
        delete: Delete the key. Omit `value` in this case.
        ttl: Expire the key after this many seconds.
        if_version: Reject the whole batch unless the key currently has this version. `0` means that
            the key must not exist.
        only_if: The condition as an object, either `Absent()` or `AtVersion(version)`. You can't
            combine it with `if_version`.

    Raises:
        BadRequest: If you pass neither a value nor `delete=True`.

    Examples:
        >>> from gossipnode.client import Write
        >>> writes = [Write("banner", "Back soon", ttl=600), Write("flags/sale", delete=True)]
    """

    key: str
    value: Any = _NO_VALUE
    _: KW_ONLY
    delete: bool = False
    ttl: float | None = None
    if_version: int | None = None
    only_if: Condition | None = None

    def __post_init__(self) -> None:
        if self.value is _NO_VALUE:
            if not self.delete:
                message = (
                    f"The Write for {self.key!r} has no value. Pass a value (None for JSON's null),"
                    " or pass delete=True."
                )
                raise BadRequest(message, key=self.key)
            object.__setattr__(self, "value", None)


@dataclass(frozen=True, slots=True)
class Change:
    """The state of a key after a write or a delete, as reported by `watch` and `batch`.

    Attributes:
        key: The key that changed.
        value: The new value, decoded from JSON, or `None` after a delete.
        version: The version of the write or delete. In a watch, it is `None` if the key has
            vanished and the node has no record of the delete. In the result of a batch, it is `0`
            if the key to delete didn't exist.
        expires_at: When the key expires, as Unix time in milliseconds, or `None` if it never does.
        deleted: Whether the key was deleted.
    """

    key: str
    value: Any = None
    version: int | None = None
    expires_at: int | None = None
    deleted: bool = False

    @property
    def data(self) -> Any:
        """An alias of `value`, matching the name of the decoded value in `gossip.services`."""
        return self.value

    @property
    def entry(self) -> Entry | None:
        """The key's new `Entry`, or `None` if the key was deleted."""
        if self.deleted or self.version is None:
            return None
        return Entry(self.key, self.value, self.version, self.expires_at)


@dataclass(frozen=True, slots=True)
class Member:
    """A node of the cluster, as seen by the node that responded.

    Attributes:
        node_id: The member's unique ID.
        status: `"active"` if the member is responding, `"suspected"` if it has stopped responding,
            `"lost"` if it has been suspected for too long, or `"inactive"` if it shut down cleanly
            or was removed with `forget`. `watch_members` also reports `"removed"` for a member that
            is no longer listed.
        api_endpoint: The URL of the member's HTTP API, or `None` if it is unknown.
        gossip_endpoint: The WebSocket URL that other nodes connect to, or `None` if it is unknown.
        region: The region that the member is configured with.
        version: The version string that the member announces. For its release of gossipnode, use
            `software` instead.
        last_seen: When the member was last seen, or `None` if that is unknown.
        name: The member's display name, or an empty string.
        software: The release of gossipnode that the member runs, or an empty string if it is
            unknown.
        tags: The member's tags, as a mapping from name to value.
        encryption: How the connection to the member is encrypted. It is `"keys"` if the nodes
            encrypt the traffic themselves, `"tls"` if only TLS protects it, and `"none"` if it is
            unencrypted. It is `None` if there is no connection.
    """

    node_id: str
    status: str
    api_endpoint: str | None
    gossip_endpoint: str | None
    region: str
    version: str
    last_seen: datetime | None
    name: str = ""
    software: str = ""
    tags: Mapping[str, str] = field(default_factory=dict, hash=False)
    encryption: str | None = None

    @property
    def record(self) -> Self:
        """This same object, so that `member.record.name` works as it does in `gossip.services`."""
        return self


@dataclass(frozen=True, slots=True)
class Message:
    """A message or query from `listen`, or a reply from `ask`.

    Attributes:
        sender: The node ID of the member that sent the message.
        topic: The topic.
        value: The content, decoded from JSON. It is also available as `data`.
        to: The node ID of the recipient, or an empty string if the message was sent to all members.
        reply: The topic that replies are sent to, or an empty string if the message isn't a query.
        via: The URL of the node that delivered the message. A reply is sent through the same node.
            It is an empty string for a reply from `ask`.
        deadline: When the sender of a query stops waiting for replies, as Unix time in seconds. You
            can compare it with `time.time()`. It is `None` if the time is unknown.
    """

    sender: str
    topic: str
    value: Any
    to: str = ""
    reply: str = ""
    via: str = field(default="", compare=False, repr=False)
    deadline: float | None = field(default=None, compare=False)

    @property
    def data(self) -> Any:
        """An alias of `value`, matching the name of the decoded value in `gossip.services`."""
        return self.value


@dataclass(frozen=True, slots=True)
class Gap:
    """A notice from `listen` that you may have missed messages, on any topic.

    Missed messages can't be fetched again, so recover in another way. For example, if your messages
    invalidate cache entries, clear the whole cache.

    You receive a `Gap` when the client reconnects, when messages from a member were lost on the
    way, and when a member restarts without a clean shutdown. A loss can be detected only after the
    sender is reachable again. The notice then usually arrives within 3 seconds, but can take 18
    seconds or more. Some losses go undetected, for example if a sender started and crashed while
    your node was cut off from it.

    Attributes:
        sender: The node ID of the member whose messages may be missing, or an empty string if they
            could be from any member.
    """

    sender: str = ""


@dataclass(frozen=True, slots=True)
class Health:
    """The health of the node that responded.

    Attributes:
        status: `"healthy"`, `"degraded"` or `"isolated"`.
        reasons: A description of each problem that the node has detected. Each one starts with a
            code. A colon and details usually follow, as in
            `"lost: node3 since 2027-01-01T01:56:33Z"`, so use `reason.partition(":")[0]` to get the
            code. The troubleshooting page of the manual explains the codes.
        total: The number of other members, not counting lost ones.
        active: How many of the other members are active.
        suspected: How many of the other members have stopped responding.
    """

    status: str
    reasons: tuple[str, ...]
    total: int
    active: int
    suspected: int

    @property
    def peers(self) -> Self:
        """This same object, so that `health.peers.active` works as it does in `gossip.services`."""
        return self
