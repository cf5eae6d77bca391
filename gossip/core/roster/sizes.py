"""The cluster sizes at which behaviour changes, and how many connections a node keeps.

    nodes      name                  behaviour
    up to 31                         writes aren't forwarded if the writer is connected to all
                                     members and sees little or no packet loss
    from 32    `PACED_FROM`          *paced*: connection attempts are limited, pushes have a
                                     stricter rate limit, and writes are always forwarded
    from 65    `Limits.full_mesh`    *sparse*: each node aims for only `SPARSE_DEGREE` connections
    from 71    the same + `SLACK`    nodes start to close their surplus connections

A sparse cluster is a partial mesh, which the manual calls a *large* cluster. The constants count
the other members, so they exclude the node itself.
"""

PACED_FROM = 31
SPARSE_DEGREE = 12
"""How many connections a node aims for in a partial mesh. With this many, a node is very likely to
stay connected even if half of the cluster fails."""
FEW_PEERS = SPARSE_DEGREE // 2
"""A node with fewer responding peers than this may be cut off from a large cluster.

Also, a node that lost contact with all members stops considering itself isolated once this many
respond again. That rule applies in a cluster of any size (see `isolation`).
"""
SLACK = 6
"""The margin before a node closes surplus connections. It is added to two limits.

The cluster must exceed the size limit of a full mesh by more than `SLACK` members, and the node
must have more than `SPARSE_DEGREE + SLACK` connections. A small surplus is normal, because other
nodes open connections to this node too.
"""
CROWDED_DEGREE = 73
"""The number of connections at which a node starts to reduce its load.

The node then pushes membership updates to only a dozen random peers. If this many of its peers have
a public URL, it also sends joining nodes to other members. A node in a full mesh has fewer
connections than this, so the limit mainly affects busy bootstrap peers.
"""
EAGER_DEGREE = 4
"""How many connections a node normally chooses for forwarding if it isn't connected to all members.
`eager_links` chooses more in some cases, such as packet loss."""
EAGER_DEGREE_IN_MESH = 2
"""How many connections a node normally chooses for forwarding if it is connected to all members.

This is less than `EAGER_DEGREE`, because such a node receives updates directly from their writers.
It needs forwarded copies only if a packet is lost.
"""
