"""Operations for our migrations. Django skips a module whose name begins with `_`."""

from typing import Any

from django.db import migrations


class CreateModelIfMissing(migrations.CreateModel):
    """A `CreateModel` that tolerates a table left behind by an interrupted `migrate`.

    If a migration has deferred statements, such as the index for a text key on PostgreSQL, Django
    records it as applied only after committing it. A process that is killed in between leaves the
    table without that record. We can't prevent this in a host project, which runs Django's own
    `migrate` command.
    """

    def database_forwards(
        self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any
    ) -> None:
        """Create the table unless it exists. For `sqlmigrate`, always generate the SQL."""
        tables = schema_editor.connection.introspection.table_names
        if schema_editor.collect_sql or self.options["db_table"] not in tables():
            super().database_forwards(app_label, schema_editor, from_state, to_state)
