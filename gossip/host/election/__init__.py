"""Decides which of a node's processes runs the engine, and when it gives the engine up.

Start with `election`, which uses a lock on the data directory. A node with Redis uses
`lease_election` instead.

| module | content |
|---|---|
| `duties` | chooses whether this process may run the engine |
| `election` | elects the process that runs the engine |
| `presence` | shows which processes of a node with Redis are running or starting |
| `departure` | decides when a stopping worker ends the engine, and whether it sends `leave` |
| `lease_election` | elects the worker, using a lease in Redis |
| `lease_guard` | renews the lease, and stops a worker that has lost it |
| `vacancy` | finds out whether a plain `rungossip` may replace a missing worker |
| `addresses` | chooses the address of a worker that holds the lease |
"""
