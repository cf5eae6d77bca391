"""The parts of a node that let its processes share a Redis server.

Start with `lease`, through which `gossip.host.election` elects the worker. A standalone node
without Redis still uses `snapshot_cache` and `backends`, with a cache in memory.

| module | content |
|---|---|
| `lease`, `grace` | the worker's lease, and when a missing lease counts as free |
| `announcements` | announces a new worker to the other processes |
| `store_check` | checks that the worker uses the same database as this process |
| `snapshot_cache` | caches a snapshot of the cluster, for use while no worker responds |
| `client`, `backends`, `cache` | the Redis client, channel layer and cache backend |
| `server` | the local server that `--with-redis` starts |
"""
