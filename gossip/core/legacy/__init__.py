"""Compatibility with legacy nodes: the deployed TypeScript nodes, and those of version 0.1.

They do not sign their records. All other nodes are *native*.

    membership   `LegacyNodes`, the entry point: joins, heartbeats and peer lists
    state_sync   pushes our state to them, and fetches theirs over HTTP
    relay        forwards the updates and heartbeats of other nodes to them
    bridges      which native nodes are linked to which legacy node
    holdings     which keys a legacy node may get if the state is too large for it
    names        placeholder ids for legacy nodes that have no identity yet
"""
