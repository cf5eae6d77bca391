"""The cluster sizes at which behaviour changes, and how many connections a node keeps.

    nodes      name                  behaviour
    up to 31                         writes aren't forwarded if the writer is connected to all
                                     and sees no packet loss
    from 32    `PACED_FROM`          *paced*: connection attempts and pushes are rate-limited,
                                     and writes are always forwarded
    from 32    `OLDER_MESH_DEGREE`   *sparse*, if a member of release 0.3 or earlier is active
    from 65    `Limits.full_mesh`    *sparse*: each node aims for only `SPARSE_DEGREE` connections
    from 71    the same + `SLACK`    nodes close their surplus connections immediately

A sparse cluster is a partial mesh, which the manual calls a *large* cluster. The constants count
the other members, so they exclude the node itself.
"""

PACED_FROM = 31
OLDER_MESH_DEGREE = 30
"""The maximum number of peers in a full mesh while a member of release 0.3 or earlier is active.

It replaces `Limits.full_mesh`, because that member would close any additional connections.
"""
SPARSE_DEGREE = 12
"""How many connections a node aims for in a partial mesh. This is enough to stay connected even if
half of the cluster fails."""
FEW_PEERS = SPARSE_DEGREE // 2
"""A node in a partial mesh may be cut off if fewer than this many peers respond. In a cluster of
any size, a node's isolation ends once this many respond (see `isolation`)."""
SLACK = 6
"""How many surplus connections a node tolerates before closing some. A surplus is normal, because
other nodes open connections of their own choice. It is also the number of members by which a
cluster may exceed the limit of a full mesh before nodes close the surplus."""
CROWDED_DEGREE = 73
"""The number of connections at which a node starts to reduce its load.

The node then pushes membership updates to only a dozen random peers. If this many of its peers have
a public URL, it also sends joining nodes to other members. The number exceeds a full mesh, so it
mainly affects busy bootstrap peers.
"""
EAGER_DEGREE = 4
"""How many connections a node chooses for forwarding if there is no packet loss (see
`eager_links`)."""
EAGER_DEGREE_IN_MESH = 2
"""Replaces `EAGER_DEGREE` for a node that is connected to all members. Such a node receives updates
directly, and needs forwarded copies only if a packet is lost."""
