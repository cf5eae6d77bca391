"""Operations for our migrations. Django skips a module whose name begins with `_`."""

from typing import Any

from django.db import migrations


class CreateModelIfMissing(migrations.CreateModel):
    """Accepts the table that a killed `migrate` has left.

    Django records a migration only after its commit if it has deferred statements, such as the
    index that PostgreSQL gets for a text key. In a host project, `migrate` is not ours to change.
    """

    def database_forwards(
        self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any
    ) -> None:
        """Create the table, unless it exists. `sqlmigrate` always shows it."""
        tables = schema_editor.connection.introspection.table_names
        if schema_editor.collect_sql or self.options["db_table"] not in tables():
            super().database_forwards(app_label, schema_editor, from_state, to_state)
