"""The tags of this node, which all members see. `cluster.members` finds members by them."""

from gossip.core.errors import WriteUnanswered
from gossip.core.members.tags import checked_name, checked_value
from gossip.services.asking import read, serving_port, wait, write
from gossip.services.checks import lifetime


async def atag(name: str, value: str, *, ttl: float | None = None) -> None:
    """Set a tag of this node, for `ttl` seconds or until the node as a whole stops.

    The node publishes changes at most once a second. To set the same value again renews the `ttl`,
    and sends nothing. The tag covers one of `GOSSIP_TAGS` with its name, which returns afterwards.
    Raises `EntryFault`, `WriteRefused("tags")` if all tags would take more than 1,024 bytes as
    JSON, `WriteUnanswered` and `NoEngine`.
    """
    checked = checked_name(name), checked_value(value), lifetime(ttl)
    port = serving_port()
    await write(port, port.tag(*checked))


def tag(name: str, value: str, *, ttl: float | None = None) -> None:
    """`atag` for threads."""
    wait("atag", lambda: atag(name, value, ttl=ttl), WriteUnanswered)


async def auntag(name: str) -> None:
    """End a tag that was set at run time. It is no error if this node has no such tag.

    Raises `WriteRefused("setting")` for a tag of `GOSSIP_TAGS`, and what `atag` raises.
    """
    port = serving_port()
    await write(port, port.tag(checked_name(name), None, None))


def untag(name: str) -> None:
    """`auntag` for threads."""
    wait("auntag", lambda: auntag(name), WriteUnanswered)


async def atags() -> dict[str, str]:
    """Return the tags of this node, ordered by name, with changes that it has yet to publish."""
    port = serving_port()
    return dict((await read(port, port.overview())).me.tags)


def tags() -> dict[str, str]:
    """`atags` for threads."""
    return wait("atags", atags)
