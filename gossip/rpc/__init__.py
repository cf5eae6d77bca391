"""Connects the processes of one node: one runs the engine, and the others are its clients.

    a client process                              the engine's process
      peers     ── ForwardingHub ──┐
      requests  ── RemoteNode ─────┴─ RpcClient ── WebSocket ──▶ RpcServer ──▶ hub and port

Calls travel over WebSockets, because a channel layer may lose messages: on a socket in the data
directory (`local`), or to the address that the lease in Redis names (`addresses`). Clients on the
engine's machine keep what they have read (`read_cache`), and no write waits for them. While no
process runs the engine, they read the database (`stored`), and the worker's last view of the
cluster (`view`). They carry the node's tags to the next engine (`carrier`).
"""
