"""Makes PostgreSQL sort keys and node IDs by code point, whatever the database's collation."""

from typing import Any

from django.db import migrations


def order_by_code_point(_apps: Any, schema_editor: Any) -> None:
    connection = schema_editor.connection
    if connection.vendor != "postgresql":
        # SQLite compares UTF-8 bytes, so it already sorts by code point.
        return
    for table, column in (("gossip_entry", "key"), ("gossip_peer", "node_id")):
        with connection.cursor() as cursor:
            constraints = connection.introspection.get_constraints(cursor, table)
        for name, about in constraints.items():
            # Drop the extra index that Django creates for `LIKE` queries. With the "C" collation,
            # the primary key's index serves them too.
            if about["columns"] == [column] and not about["unique"]:
                schema_editor.execute(f"DROP INDEX {schema_editor.quote_name(name)}")
        schema_editor.execute(f'ALTER TABLE {table} ALTER COLUMN {column} TYPE text COLLATE "C"')


class Migration(migrations.Migration):
    dependencies = [("gossip", "0002_epoch")]

    operations = [
        migrations.RunPython(order_by_code_point, migrations.RunPython.noop, elidable=False)
    ]
