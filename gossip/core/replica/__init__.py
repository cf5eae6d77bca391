"""Sets of entries that nodes keep equal, and this node's copy of the data.

    entries, values, conditions    an entry, and which of two wins
    state, index, summary, roots   a set of entries, and how two are compared
    share, outbox, repair          how entries spread, and how differences are repaired
    replica, writes                the data: entries from peers, and local writes
    copies                         writes that wait until peers have stored them
    expiry, tombstones, owners     entries that expire, are deleted, or belong to a node
    quota                          how large the data may grow
    catching_up, founding          a node that is new
    handover                       a node that stops
    absence, standing              a node that was away, and what its store remembers
    agreement                      whether the peers have the same data, for health

Begin with `replica`.
"""
