"""Groups keys into folders, for listings that have a separator."""

from typing import Final

from gossip.core.limits import Limits

_KEY_LENGTH: Final = Limits().key


def folder_of(key: str, prefix: str, separator: str) -> str:
    """Return the key up to and including the first separator after the prefix, or else `""`."""
    at = key.find(separator, len(prefix)) if separator else -1
    return "" if at < 0 else key[: at + len(separator)]


def end_of(folder: str) -> str:
    """Return the greatest key that a folder could contain."""
    return folder.ljust(_KEY_LENGTH, "\U0010ffff")
