"""Files of entries: the export, and the other formats that an import takes. Nothing needs Django.

`scanning` walks through JSON of any length, `recognizing` tells the format from its beginning,
`reading` checks each entry, and `spool` keeps the entries on disk until all are checked.
"""
