"""Saves a node's data to its database, and manages its data directory.

Start with `journal`, which performs the writes of a running node, and then read `loading`.

| module | content |
|---|---|
| `journal` | saves changes from a background thread, many in each transaction |
| `backlog`, `transactions` | the journal's write-behind queue, and its transactions |
| `entry_row` | the columns in which an entry is stored |
| `rows`, `row_scan`, `sync_status`, `tombstone_hashes` | the SQL that writes and reads the tables |
| `loading`, `migrating` | loads the data and applies migrations at startup |
| `database_reads` | reads entries without the worker, for example while it is down |
| `integrity`, `damage` | detects and quarantines damaged rows |
| `archive` | export and import |
| `sqlite` | the connection class for SQLite |
| `location`, `errors` | records which database the node uses, and explains database errors |
| `full_disk` | recognizes a full disk, and checks whether it has free space again |
| `pinned_file` | detects that the SQLite file was deleted or replaced |
| `project_tables` | finds rows that are in the wrong one of two databases |
| `files`, `lock`, `identity` | the data directory, its lock, and the node's ID and private key |

To add a field to an entry, use `signature` as your model. The field must default to `None`, because
stored rows and older nodes don't have it.

1. Add the field to `Entry` in `gossip/core/replica/entries.py`, just before the cached hashes. If
   an expired entry's tombstone needs the field, pass it on in `ended()`.
2. Add it to `WireEntry`, `encode_entry()` and `_entry()` in `gossip/core/wire/`. Exports use the
   same encoding.
3. Add a nullable field to `EntryRow` in `gossip/models.py`, and run `.venv/bin/python manage.py
   makemigrations gossip`.
4. In `gossip/stores/entry_row.py`, add the column to the end of `COLUMNS`, and to `entry_to_row()`
   and `unchecked_entry()`.
5. Make `checksum()` in `gossip/stores/integrity.py` leave out the column while it is `None`.
   Otherwise, no stored checksum matches, and every start recomputes the hashes of the older rows.
6. Give the field a value in `ENTRY` in `tests/gossip/stores/test_entry_row.py`, and run that file.
   It checks that every field survives a restart, a backup and an export.

Plan the upgrade too. Older nodes drop the field when they pass an entry on, and after a rollback
they leave the column unchanged when they overwrite a row. Web processes and exports read the
database before the worker has migrated it, so `select_rows()` must then cope without the column.
`tests/compatibility/test_stored_data.py` checks that.
"""
