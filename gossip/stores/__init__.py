"""Saves a node's data to its database, and manages its data directory.

Start with `journal`, which performs the writes of a running node, and then read `loading`.

| module | content |
|---|---|
| `journal` | saves changes from a background thread, many in each transaction |
| `backlog`, `transactions` | the journal's write-behind queue, and its transactions |
| `entry_row` | the columns in which an entry is stored |
| `rows`, `row_scan`, `sync_status`, `tombstone_hashes` | the SQL that writes and reads the tables |
| `loading`, `migrating` | loads the data and applies migrations at startup |
| `integrity`, `damage` | detects and quarantines damaged rows |
| `archive` | export and import |
| `sqlite` | the connection class for SQLite |
| `location`, `errors` | records which database the node uses, and explains database errors |
| `full_disk` | recognizes a full disk, and checks whether it has free space again |
| `pinned_file` | detects that the SQLite file was deleted or replaced |
| `project_tables` | finds rows that are in the wrong one of two databases |
| `files`, `lock`, `identity` | the data directory, its lock, and the node's ID and private key |
"""
