"""Connects the processes of one node: one, the worker, runs the engine; the others are its clients.

    a client process                              the engine's process
      peers     ── ForwardingHub ──┐
      requests  ── RemoteNode ─────┴─ RpcClient ── WebSocket ──▶ RpcServer ──▶ hub and port

Calls travel over WebSockets, because a channel layer may lose messages: on a Unix socket in the
data directory, or to the address that the lease in Redis names (`gossip.host.redis.addresses`).

| module | content |
|---|---|
| `protocol`, `client`, `server` | requests and responses, and both ends of a connection |
| `remote`, `subscriptions` | the proxy for the node, and its watchers and listeners |
| `forwarding` | the links of peers that reach a client process |
| `read_cache` | entries that clients on the engine's machine cache; no write waits for them |
| `database_reads`, `snapshot` | entries and cluster state while no process runs the engine |
| `settings_check` | comparison of each process's settings with the engine's |
| `tag_follower` | replication of the node's tags, for the next engine |
"""
