"""The client's data classes: entries, conditions, writes, changes, members, messages, health."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, Final, Literal, Self, TypeAlias

from gossipnode.client.errors import BadRequest

Copies: TypeAlias = int | Literal["all"]
"""Nodes that must have a write on their disks, the asked one included; or every active one."""

_NO_VALUE: Final = object()
"""Not None, which is JSON's `null`."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A key that has a value."""

    key: str
    value: Any
    """The JSON value as Python objects."""
    version: int
    """For `if_version` of a write. The greater version wins on all nodes."""
    expires_at: int | None = None
    """Milliseconds since 1970; None if the key does not expire."""

    @property
    def data(self) -> Any:
        """`value`, as `gossip.services` spells it."""
        return self.value


@dataclass(frozen=True, slots=True)
class Absent:
    """For `only_if`: the key has no value."""


@dataclass(frozen=True, slots=True)
class AtVersion:
    """For `only_if`: the key has this version."""

    version: int


Condition: TypeAlias = Absent | AtVersion


@dataclass(frozen=True, slots=True)
class Write:
    """One write of a batch: a value for a key, or with `delete` its deletion."""

    key: str
    value: Any = _NO_VALUE
    _: KW_ONLY
    delete: bool = False
    ttl: float | None = None
    """Seconds until the key expires."""
    if_version: int | None = None
    """The version that the key must have; 0 means that it must have no value."""
    only_if: Condition | None = None
    """Instead of `if_version`, as `gossip.services` spells it."""

    def __post_init__(self) -> None:
        if self.value is _NO_VALUE:
            if not self.delete:
                message = f"{self.key!r}: a write needs a value (None for null), or delete=True"
                raise BadRequest(message, key=self.key)
            object.__setattr__(self, "value", None)


@dataclass(frozen=True, slots=True)
class Change:
    """The state of a key after a change."""

    key: str
    value: Any = None
    version: int | None = None
    """None for a deletion that the node itself has forgotten meanwhile."""
    expires_at: int | None = None
    deleted: bool = False

    @property
    def data(self) -> Any:
        """`value`, as `gossip.services` spells it."""
        return self.value

    @property
    def entry(self) -> Entry | None:
        """The same as an `Entry`; None if the key is deleted."""
        if self.deleted or self.version is None:
            return None
        return Entry(self.key, self.value, self.version, self.expires_at)


@dataclass(frozen=True, slots=True)
class Member:
    """A node of the cluster, as the responding node sees it."""

    node_id: str
    status: str
    """`active`, `suspected`, `inactive` or `lost`; in a watch also `removed`."""
    api_endpoint: str | None
    gossip_endpoint: str | None
    region: str
    version: str
    last_seen: datetime | None
    name: str = ""
    """Its display name, if it has one."""
    software: str = ""
    """The release that it runs, if it says so."""
    tags: Mapping[str, str] = field(default_factory=dict, hash=False)
    encryption: str | None = None
    """What encrypts the link to it: `keys`, only `tls`, or `none`. None without a link."""

    @property
    def record(self) -> Self:
        """The member itself, so that `record.node_id` works as in `gossip.services`."""
        return self


@dataclass(frozen=True, slots=True)
class Message:
    """A message, or a reply to a query."""

    sender: str
    """The id of the member that sent it."""
    topic: str
    value: Any
    to: str = ""
    """The id of the member that it is for; empty if it is for all."""
    reply: str = ""
    """The topic for replies; empty if it is no query."""
    via: str = field(default="", compare=False, repr=False)
    """The URL of the node that delivered it, which also sends the reply."""
    deadline: float | None = field(default=None, compare=False)
    """When the asker of a query gives up, as this machine's `time.time()`; None if unknown."""

    @property
    def data(self) -> Any:
        """`value`, as `gossip.services` spells it."""
        return self.value


@dataclass(frozen=True, slots=True)
class Gap:
    """Messages may be missing at this place."""

    sender: str = ""
    """The id of the member that sent them; empty if they may be from anybody."""


@dataclass(frozen=True, slots=True)
class Health:
    """The health of the responding node."""

    status: str
    """`healthy`, `degraded` or `isolated`."""
    reasons: tuple[str, ...]
    """The problems that the node knows of; `docs/operating/troubleshooting.md` explains each."""
    total: int
    """Other members."""
    active: int
    suspected: int

    @property
    def peers(self) -> Self:
        """The health itself, so that `peers.active` works as in `gossip.services`."""
        return self
