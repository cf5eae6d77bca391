"""A node of several processes: the election of the one that runs the engine, and their Redis.

Begin with `election`. Without Redis, the lock of the data directory decides; with it, a lease does
(`lease_election`). All other processes `connect` to the winner, through `gossip.rpc`.
"""
