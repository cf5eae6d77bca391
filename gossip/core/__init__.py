"""The gossip protocol as a state machine without I/O (sans-IO). Start with `node`.

`Node.handle(event, now)` is the only way to give a node input. It receives an event and returns a
list of effects, which `gossip.runtime` or the simulator carries out. The core never reads a clock,
opens a socket or calls the global random generator. The same code therefore runs on a server and in
the simulator, and the same seed always produces the same trace.

The packages are layers, which ARCHITECTURE.md lists. These modules sit above all of them:

    node             builds the components, and dispatches each event to one of them
    rounds           compares the data with random peers at each gossip interval
    health_sweep     checks the members and the links once a second
    frames           decrypts, decodes and deduplicates incoming frames
    exchanges        dispatches the point-to-point messages between native nodes
    client_rules     how reads and deletes are answered, and what a request waits for

These modules sit near the bottom, because many layers use them:

    errors, limits   exceptions, and resource limits
    health           the kinds of health problems, and the values of `Gossip-Stale`
    fields           the raw JSON structures of messages, and validation of individual fields
    stats            counters and status snapshots

Terms:

    link         one WebSocket connection; to *dial* is to open one
    member       another node of the cluster; a *peer* is a member that we have a link to
    native node  a node that implements this protocol and signs its record
    legacy node  a node of the TypeScript implementation
    entry        a key with its value and version; the entry with the greater version wins
    record       a member's signed description of itself, also called its descriptor
    incarnation  a number that a node increases each time it publishes its record
    verdict      the gossiped state of a member: alive, suspected, dead or forgotten; users see
                 dead members as lost
    row          a member's entry in the member table, which combines its record with a verdict
    hearsay      information about a member that came from another node
    set          a replicated map of entries
    root         the hash of a whole set, which peers compare to detect differences
    exchange     a message between two native peers, such as a ping or a request for entries

There are two sets, the data and the member table, and `spread` replicates both in the same way. An
incoming entry passes through `frames` and `wire.decoding` to `spread.broadcast`. That module calls
`replication.replica` to merge the entry into `replica.state`, and then forwards the entry.

docs/internals/protocol.md shows each message.
"""
