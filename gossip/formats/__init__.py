"""Reads and describes the file formats that can be imported or exported. It doesn't use Django.

Start with `reading`, which validates a file's entries. It uses `json_scanner` to parse JSON of any
size, and `detection` to recognize the format. `spool` keeps the entries on disk until all of them
are validated. `export` defines the export format, and `keys` formats lists of keys for messages.
`consul` chooses the JSON type of a Consul value.
"""
