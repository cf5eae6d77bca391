"""The parts of a node that are used only when its processes share a Redis server.

Start with `lease_election`, which decides which worker runs the node. A node without Redis uses
`gossip.host.election` instead.

| module | content |
|---|---|
| `lease_election` | the election by a lease in Redis |
| `lease`, `lease_guard` | that lease; its renewal, and the fencing of a worker that lost it |
| `addresses`, `announcements` | where the winner listens; how others learn of a new winner |
| `store_check` | checks that the worker uses the same database as this process |
| `snapshot_cache` | a snapshot of the cluster, for the time in which no worker responds |
| `client`, `backends`, `cache` | the Redis client, channel layer and cache backend |
| `server` | the local server that `--with-redis` starts |
"""
