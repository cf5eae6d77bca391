"""A node of several processes: the election of the one that runs the engine, and their Redis.

| module | content |
|---|---|
| `election` | the interface, and the election by the lock of the data directory; begin here |
| `lease_election` | the election by a lease in Redis |
| `lease`, `lease_guard` | that lease; its renewal, and the fencing of a worker that lost it |
| `addresses`, `announcements` | where the winner listens; how others learn of a new winner |
| `connect` | connects all other processes to the winner, through `gossip.rpc` |
| `store_check` | whether the worker that Redis names has the store of this process |
| `snapshot_cache` | a snapshot of the cluster, for the time in which no worker responds |
| `redis_client`, `redis_backends`, `redis_cache` | Redis: its client, channel layer and cache |
| `redis_server` | the local server of `--with-redis` |
"""
