"""Compatibility with legacy nodes: the earlier TypeScript implementation, and early 0.1 nodes.

Legacy nodes don't sign their member descriptors. All other nodes are called *native*. Start reading
at `LegacyNodes` in `membership`.

    membership   handles the joins, heartbeats and peer lists of legacy nodes
    state_sync   pushes our data to legacy nodes, and downloads their data over HTTP
    relay        forwards other nodes' updates and heartbeats to legacy nodes
    bridges      tracks which native nodes are connected to each legacy node
    holdings     decides which keys a legacy node may receive when the data is too large for it
    names        creates placeholder IDs for legacy nodes that don't have an ID yet
"""
