"""The hint that `gossipnode` and `manage.py gossip` print for a prefix that contains `*`."""

from collections.abc import Callable


def warn_of_star(prefix: str | None, write: Callable[[str], object]) -> None:
    """Call `write` with a hint if the prefix contains `*`, which is a wildcard in Redis and NATS.

    The prefix is still used literally, because a key or a topic may contain an asterisk.
    """
    if prefix and "*" in prefix:
        write(
            f"The `*` in {prefix!r} isn't a wildcard, and matches only an asterisk. A prefix"
            " matches everything that starts with it, so you probably don't need the `*`."
        )
