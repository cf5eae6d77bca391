"""Model fields that can store strings with NUL characters in both SQLite and PostgreSQL.

PostgreSQL rejects U+0000, which keys and names may contain. So on PostgreSQL only, U+0000 is stored
as U+0001 U+0001, and U+0001 as U+0001 U+0002. This is reversible and keeps the sort order.
"""

from typing import Any

from django.core.checks import CheckMessage
from django.db import models
from django.db.backends.base.base import BaseDatabaseWrapper


def refuses_nul(connection: BaseDatabaseWrapper) -> bool:
    """Return True if this database rejects U+0000, so that strings must be stored escaped."""
    return connection.vendor == "postgresql"


def escaped(text: str) -> str:
    """Return the text with U+0000 and U+0001 escaped."""
    if "\x00" in text or "\x01" in text:
        return text.replace("\x01", "\x01\x02").replace("\x00", "\x01\x01")
    return text


def unescaped(text: str) -> str:
    """Reverse `escaped`, and return the original string."""
    if "\x01" in text:
        return text.replace("\x01\x01", "\x00").replace("\x01\x02", "\x01")
    return text


class AnyText(models.TextField):
    """A text field that accepts NUL characters, even on PostgreSQL.

    Use only exact and range lookups, because pattern lookups would match the escaped text.
    """

    def deconstruct(self) -> Any:
        """Appear as a plain `TextField` in migrations, because the column type is the same."""
        name, _, arguments, options = super().deconstruct()
        return name, "django.db.models.TextField", arguments, options

    def get_db_prep_value(
        self, value: Any, connection: BaseDatabaseWrapper, prepared: bool = False
    ) -> Any:
        """Escape the string if the database can't store NUL characters."""
        value = super().get_db_prep_value(value, connection, prepared)
        return escaped(value) if isinstance(value, str) and refuses_nul(connection) else value

    def from_db_value(self, value: Any, _expression: Any, connection: BaseDatabaseWrapper) -> Any:
        """Unescape a string that `get_db_prep_value` escaped."""
        return unescaped(value) if value and refuses_nul(connection) else value


class Words(models.JSONField):
    """A JSON field for a list of strings, which may contain NUL characters."""

    def check(self, **kwargs: Any) -> list[CheckMessage]:
        """Run the field's checks without opening the database, which may not exist yet."""
        # Pass no databases to the checks. Otherwise, every management command would open SQLite to
        # ask whether it supports JSON.
        return super().check(**kwargs | {"databases": []})

    def deconstruct(self) -> Any:
        """Appear as a plain `JSONField` in migrations, because the column type is the same."""
        name, _, arguments, options = super().deconstruct()
        return name, "django.db.models.JSONField", arguments, options

    def get_db_prep_value(
        self, value: Any, connection: BaseDatabaseWrapper, prepared: bool = False
    ) -> Any:
        """Escape each string if the database can't store NUL characters."""
        words = [escaped(word) for word in value] if refuses_nul(connection) else value
        return super().get_db_prep_value(words, connection, prepared)

    def from_db_value(self, value: Any, expression: Any, connection: BaseDatabaseWrapper) -> Any:
        """Unescape each string that `get_db_prep_value` escaped."""
        words = super().from_db_value(value, expression, connection)
        return [unescaped(word) for word in words] if refuses_nul(connection) else words
