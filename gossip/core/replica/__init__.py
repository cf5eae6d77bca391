"""Replication of the key-value data: this node's copy, and how nodes keep their copies equal.

Start reading at `replica`, and then read `local_writes`, `broadcast` and `anti_entropy`.

    entries, canonical_json    an entry, the encoding of its value, and which of two entries wins
    state, digests             a set of entries, and the hashes that are used to compare two sets
    broadcast, anti_entropy    pushing new entries to peers, and pulling missing ones from peers
    pacing                     the rate limit that batches frequent writes into fewer frames
    replica                    this node's data, and how entries from peers are merged into it
    local_writes, conditions   writes from this node's clients, and compare-and-set
    copies                     writes that wait until peers have stored them
    expiry, tombstones         entries that expire, and garbage collection of tombstones
    tombstone_hashes           hashes of discarded tombstones, which keep their keys deleted
    owned_keys                 keys that only one node may write
    quota                      the limit on the size of the data
    phases                     the state machine of a node's initial sync
    catch_up, bootstrap        a new node downloads the data, or starts a new cluster
    handover                   a node that is shutting down asks a peer to store its entries
    sync_status                the stored record of whether this node's data is complete
    convergence                the health check of whether the peers have the same data
    steps                      splitting entries into chunks of limited count and size
"""
