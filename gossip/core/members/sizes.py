"""The sizes of a cluster at which a rule changes, and the numbers of links that a node keeps.

    nodes      name                      what changes
    up to 31                             a writer that is linked to all asks nobody to forward
    from 32    `PACED_FROM`              *paced*: dials and pushes are spread over time, and writes
                                         are always forwarded
    from 32    `OLDER_MESH_DEGREE`       *sparse*, while a member of 0.3 or before is active
    from 65    `Limits.full_mesh`        *sparse*: a node wants only `SPARSE_DEGREE` links
    from 71    the same plus `SLACK`     a node closes its surplus links at once

The manual calls a sparse cluster *large*. The constants count the other members, not the nodes.
"""

PACED_FROM = 31
OLDER_MESH_DEGREE = 30
"""`Limits.full_mesh` while a member of an earlier release is active: it would close more links."""
SPARSE_DEGREE = 12
"""Links that a node wants in a sparse cluster: it stays connected even if half of that is gone."""
FEW_PEERS = SPARSE_DEGREE // 2
"""With fewer responsive peers, a node of a sparse cluster may be cut off."""
SLACK = 6
"""Surplus links before a node closes some: the two ends of a link seldom want the same ones."""
CROWDED_DEGREE = 73
"""A node with this many links refers dialers to other members, and pushes a new row only to a
random few. That concerns only a bootstrap peer that many nodes dial: a full mesh has fewer."""
EAGER_DEGREE = 4
"""Links that a node chooses for forwarded entries in a calm network: see `eager_links`."""
EAGER_DEGREE_IN_MESH = 2
"""The same if it is linked to all. Writes and rows then come directly, unless a packet is lost."""
