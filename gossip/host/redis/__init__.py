"""The parts of a node that let its processes share a Redis server.

Start with `lease_election`, which decides which worker runs the node. A node without Redis uses
`gossip.host.election` instead. If it is standalone, it still uses `snapshot_cache` and `backends`,
with a cache in memory.

| module | content |
|---|---|
| `lease_election` | elects the worker, using a lease in Redis |
| `lease`, `lease_guard` | implement and renew the lease, and stop a worker that has lost it |
| `addresses`, `announcements` | choose the worker's address, and announce a new worker |
| `grace` | decides when a missing lease counts as free |
| `vacancy` | finds out whether a plain `rungossip` may replace a missing worker |
| `store_check` | checks that the worker uses the same database as this process |
| `snapshot_cache` | caches a snapshot of the cluster, for use while no worker responds |
| `client`, `backends`, `cache` | the Redis client, channel layer and cache backend |
| `server` | the local server that `--with-redis` starts |
"""
