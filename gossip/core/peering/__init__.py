"""Opens, admits and probes the connections between members. Start with `join`.

    overlay            decides how many connections to keep, and to which members
    dial_scheduler     schedules connection attempts, with backoff and rate limits
    dial_failures      explains why a connection attempt failed
    redirects          remembers redirects to a node's public URL
    admission          mutual authentication before a join
    join               the handshake on a new connection
    heartbeats         sends a heartbeat to each peer at each heartbeat interval
    failure_detector   direct and indirect SWIM probes, with Lifeguard's local health score
    reconnect          reopens broken connections, and suspects members if that fails
    shared_url         warns if another member announces this node's public URL

A *gateway* is a connected member that may be the only route to another part of the network.
*Self-doubt* is a score that rises when a node is slow itself, and makes the node wait longer before
it suspects others.
"""
