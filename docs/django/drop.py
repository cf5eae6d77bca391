"""Drops the node's old tables from the project's `default` database, if that is safe.

Run it with `python manage.py shell < docs/django/drop.py`. "Drop the node's old tables" in
docs/django/extend.md explains when.
"""

# ruff: noqa: SLF001  # `_meta` is a public API of Django's models.

import sys

from django.apps import apps
from django.conf import settings
from django.db import DatabaseError, connection

from gossip.models import NodeRow

old = NodeRow.objects.using("default").get()
try:
    new = NodeRow.objects.first()
except DatabaseError:
    new = None  # The node's own database has no tables yet.

has_moved = new is not None and new.incarnation > old.incarnation
has_lost_disk = new is None and not (settings.GOSSIP.data_dir / "identity.pem").exists()
if not (has_moved or has_lost_disk):
    sys.exit("The node still uses these tables. Move its keys and start it first.")
if has_lost_disk and not settings.GOSSIP.bootstrap_peers:
    sys.exit("These tables may have the only copy of the keys. Set GOSSIP_BOOTSTRAP_PEERS first.")

tables = connection.introspection.table_names()
with connection.schema_editor() as editor:
    for model in apps.get_app_config("gossip").get_models():
        if model._meta.db_table in tables:  # An older backup may not have every table.
            editor.delete_model(model)
