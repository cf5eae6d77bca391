"""The data structures of one copy of a replicated set. Nothing here sends a message.

Start with `entries`, and then read `state`.

    entries, canonical_json    an entry, the encoding of its value, and which of two entries wins
    state, digests             a set of entries, and the hashes that are used to compare two sets
    conditions                 the conditions of compare-and-set
    folders                    groups keys into folders for listings
    steps                      splits entries into chunks of limited count and size
    tombstone_hashes           hashes of discarded tombstones, which keep their keys deleted
    phases                     the state machine of a node's initial sync
    sync_status                the stored record of whether this node's data is complete
"""
