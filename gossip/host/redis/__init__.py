"""The parts of a node that let its processes share a Redis server.

The lease that elects the worker is in `gossip.host.election`. A standalone node without Redis still
uses `snapshot_cache` and `backends`, with a cache in memory.

| module | content |
|---|---|
| `announcements` | announces a new worker to the other processes |
| `store_check` | checks that the worker uses the same database as this process |
| `snapshot_cache` | caches a snapshot of the cluster, for use while no worker responds |
| `client`, `backends`, `cache` | the Redis client, channel layer and cache backend |
| `server` | the local server that `--with-redis` starts |
"""
