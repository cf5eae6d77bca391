"""Defines the export format, which has one JSON object per line.

{"format":"gossipnode-state","release":1}
{"key":"a","value":1,"version":1700000000000,…}      an entry as it travels between nodes
{"key":"b","version":1700000000001,"deleted":true,…} a tombstone, which has no value
{"entries":2}                                        the count, which ends a complete file
"""

from typing import Final

FORMAT: Final = "gossipnode-state"
RELEASE: Final = 1
FIRST_LINE: Final = b'{"format":"%b","release":%d}\n' % (FORMAT.encode(), RELEASE)


def last_line(count: int) -> bytes:
    """Return the last line of an export that has `count` entries."""
    return b'{"entries":%d}\n' % count
