"""Lets the other processes of a node call the worker, which is the process that runs the engine.

Start with `remote`, which the other processes use in place of the engine, and then read `protocol`.

    a client process                              the engine's process
      peers     ── ForwardingHub ──┐
      requests  ── RemoteNode ─────┴─ RpcClient ── WebSocket ──▶ RpcServer ──▶ hub and node

Calls use WebSockets, because a Channels layer may lose messages. A process connects either to a
Unix socket in the data directory, or to the address that the worker publishes with its lease in
Redis (see `gossip.host.election.addresses`).

| module | content |
|---|---|
| `protocol`, `client`, `server` | requests and responses, and both ends of a connection |
| `remote`, `subscriptions` | the proxy for the node, and its watchers and listeners |
| `shared_streams` | carries those watchers and listeners on one connection |
| `forwarding` | forwards the connections of peers to the worker |
| `read_cache` | caches entries in processes on the worker's machine, without delaying writes |
| `snapshot` | provides the cluster's status while there is no worker |
| `draining` | tells the worker about draining web processes and standbys |
| `settings_check` | compares each process's settings with the worker's |
"""
