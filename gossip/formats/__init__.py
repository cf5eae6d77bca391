"""Files of entries: the export, and the other formats that an import takes. Nothing needs Django.

`export` defines the export. `json_scanner` parses JSON of any length, `detection` recognizes the
format, `reading` checks each entry, and `spool` keeps the entries on disk until all are checked.
`keys` lists keys in messages.
"""
