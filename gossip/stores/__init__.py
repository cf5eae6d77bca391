"""What a node stores: its database, and its data directory.

| module | content |
|---|---|
| `journal` | group commit from one thread; begin here |
| `backlog`, `transactions` | the journal's write-behind queue, and its transactions |
| `rows`, `row_scan`, `sync_status`, `tombstone_hashes` | the SQL that writes and reads the tables |
| `loading`, `migrating` | what a start reads, and its migrations |
| `integrity`, `damage` | detection and quarantine of damaged rows |
| `archive` | export and import |
| `sqlite`, `location`, `errors` | SQLite's connections; which database is used; its errors |
| `pinned_file` | detects that the SQLite file was deleted or replaced |
| `project_tables` | finds rows that are in the wrong one of two databases |
| `files`, `lock`, `identity` | the data directory, its lock, and the node's id and key |
"""
