"""The gossip protocol as a state machine without I/O (sans-IO). Start reading here.

`Node.handle(event, now)` in `node` is the only way to give a node input. It receives an event and
returns a list of effects, which `gossip.runtime` or the simulator carries out. The core never reads
a clock, opens a socket or calls the global random generator. The same code therefore runs on a
server and in the simulator, and the same seed always produces the same trace.

    node                     builds the components, and dispatches each event to one of them
    events, effects          the inputs and the outputs of a node
    rounds                   compares the data with random peers at each gossip interval
    heartbeats               sends a heartbeat to each peer at each heartbeat interval
    health_sweep             checks the members and the links once a second
    frames                   decrypts, decodes and deduplicates incoming frames
    exchanges                dispatches the point-to-point messages between native nodes
    client_rules             how reads and deletes are answered, and what a request waits for
    context                  what the components share: time, timers, the effect queue
    links, link_timing       the open connections, and their latency and throughput
    config, limits           settings and resource limits
    health                   the kinds of health problems, and the values of `Gossip-Stale`
    errors, stats            exceptions; counters and status snapshots
    abbreviation, bounded, due_queue, durations,    small helpers
    spelling

    members/         membership: SWIM failure detection, joining, admission, the overlay
    replica/         replication: the key-value state, broadcast, anti-entropy
    user_messages/   application messages and queries, which are never stored
    legacy/          interoperation with legacy nodes
    wire/            message types, encoding, decoding, encryption

Terms:

    link         one WebSocket connection; to *dial* is to open one
    member       another node of the cluster; a *peer* is a member that we have a link to
    native node  a node that implements this protocol and signs its record
    legacy node  a node of the TypeScript implementation
    entry        a key with its value and version; the entry with the greater version wins
    record       a member's signed description of itself, also called its descriptor
    row          a member's entry in the member table: its record, and a *verdict*, which is a
                 status such as suspected
    set          a replicated map of entries
    root         the hash of a whole set, which peers compare to detect differences
    exchange     a message between two native peers, such as a ping or a request for entries

There are two sets, the data and the member table, and both replicate in the same way:
`replica.broadcast` pushes new entries, and `replica.anti_entropy` finds differences and pulls what
is missing. `members.failure_detector` and `members.reconnect` detect failed members, and
`members.member_table` explains suspicion, refutation and removal.

An incoming entry passes through `frames` and `wire.decoding` to `replica.broadcast`. That module
calls `replica.replica` to merge the entry into `replica.state`, and then forwards the entry.

docs/internals/protocol.md shows each message.
"""
