"""Formats counts and lists of keys for the messages that an import prints."""

from typing import Final

_MAX_NAMED: Final = 100
"""The maximum number of keys to list in a message."""


class NamedKeys:
    """Counts keys and remembers the first 100, so that a message can list them."""

    def __init__(self) -> None:
        self.count = 0
        self._names: list[str] = []

    def add(self, key: str | None) -> None:
        """Count a key. Pass None for a key that is too corrupt to read."""
        self.count += 1
        if self.count <= _MAX_NAMED:
            self._names.append("an unreadable key" if key is None else repr(key))

    def __str__(self) -> str:
        more = f" and {self.count - _MAX_NAMED:,} more" if self.count > _MAX_NAMED else ""
        return f"{counted(self.count)} ({', '.join(self._names)}{more})"


def counted(count: int) -> str:
    """Return "1 key", or "2 keys"."""
    return "1 key" if count == 1 else f"{count:,} keys"
