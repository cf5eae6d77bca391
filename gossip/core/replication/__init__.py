"""The life of the key-value data: writes, expiry, and catching up with the cluster.

Start with `replica`, and then read `local_writes`.

    replica               this node's data, and how entries from peers are merged into it
    local_writes          writes from this node's clients
    copies                writes that wait until peers have stored them
    expiry, tombstones    entries that expire, and garbage collection of tombstones
    owned_keys            keys that only one node may write
    quota                 the limit on the size of the data
    catch_up, bootstrap   a new node downloads the data, or starts a new cluster
    handover              a node that is shutting down asks a peer to store its entries
    convergence           the health check of whether the peers have the same data
"""
