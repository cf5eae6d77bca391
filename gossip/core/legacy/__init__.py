"""Compatibility with legacy nodes, which run the earlier TypeScript implementation.

Legacy nodes don't sign their member descriptors. All other nodes are called *native*. Start reading
at `LegacyNodes` in `membership`.

    membership   handles the joins, heartbeats and peer lists of legacy nodes
    state_sync   pushes our data to legacy nodes, and downloads their data over HTTP
    relay        forwards other nodes' updates and heartbeats to legacy nodes
    bridges      tracks which native nodes are connected to each legacy node
    holdings     decides which keys a legacy node may receive when the data is too large for it
    names        creates placeholder IDs for legacy nodes that don't have an ID yet

If you know the TypeScript code, its `GossipService` corresponds to `gossip.core.node` and
`gossip.services`, its `GossipController` to `gossip.api.views`, and its `GossipModule` to
`gossip.apps`. Its `GossipMessage` is `Envelope` in `gossip.core.wire.messages`.

A native node sends these frames to a legacy node:

    when the legacy node joins   a `join`, a list of the members, and all the data
    when a key changes           the entry, immediately, in a `sync` from one of the bridges
    in each round                20 entries in a `sync`, and the most recently pushed entry once
                                 as `gossip`, with a `ttl` of 0
    when a new member joins      a list that contains the new member
    in each heartbeat interval   a `heartbeat`
    after a pause of this node   another `join`, in case the legacy node has removed this node
    at shutdown                  a `leave`

A list of members is a `join` frame with `"type":"peer_discovery"` in its `data`. The list leaves
out addresses that Node.js would reject, and a heartbeat that contains such an address isn't
forwarded.

A legacy node responds to a `join` with a `sync`, and sends one entry as `gossip` in each round. It
ignores an entry whose version it already has, even if the value differs. When a native node finds
such a tie, it republishes the winning entry with the version increased by 1.

Legacy frames aren't verified, so native nodes limit how far they trust them:

- A list of peers is used only as a source of addresses to try.
- A `leave` or `heartbeat` affects the status of only the peer that sent it. A forwarded `leave` is
  ignored.
- A signed heartbeat, which has an `auth` field in its `data`, isn't used to calculate the majority
  time. Signing may have delayed it.
- A legacy node can't simply claim the ID of an active native member. Its `join` must come from that
  member's address, or the member must fail or leave within 15 seconds.
"""
