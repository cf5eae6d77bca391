"""Replication: the sets of entries that nodes keep equal, and this node's replica of the data.

    entries, canonical_json    an entry, its value, and which of two entries wins
    state, digests             a set of entries, and the hashes by which two sets are compared
    broadcast, anti_entropy    pushing new entries, and pulling missing ones
    pacing                     how long the writes of a stream wait to share frames
    replica                    the data, and how entries from peers are merged
    local_writes, conditions   the writes of clients, and compare-and-set
    copies                     writes that wait until peers have stored them
    expiry, tombstones         entries that expire, and garbage collection of deletes
    tombstone_hashes           what stays of a dropped tombstone, so that its key does not return
    owned_keys                 keys that only one node may write
    quota                      the limit on the size of the data
    phases                     whether this node has the state of its cluster
    catch_up, bootstrap        a new node fetches the state, or founds a cluster
    handover                   a stopping node has a peer store its entries
    sync_status                what a store records about its own completeness
    convergence                whether the peers have the same data, for health
    steps                      chunks of entries, bounded in number and bytes

Begin with `replica`.
"""
