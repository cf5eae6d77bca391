"""The gossip protocol as a state machine without I/O (sans-IO). Start reading here.

`Node.handle(event, now)` in `node` is the only entry point: it takes an event and returns effects,
which `gossip.runtime` or the simulator carries out. The core reads no clock, opens no socket and
never calls the global random generator. So the same code runs on a server and in the simulator, and
the same seed gives the same trace.

    node                     builds the components, and dispatches each event to one of them
    events, effects          the inputs and the outputs of a node
    rounds                   compares the data with random peers at each gossip interval
    heartbeats               sends a heartbeat to each peer at each heartbeat interval
    health_sweep             checks the members and the links once a second
    frames                   decrypts, decodes and deduplicates incoming frames
    exchanges                dispatches the point-to-point messages between native nodes
    context                  what the components share: time, timers, the effect queue
    links, link_timing       the open connections, and their latency and throughput
    config, limits           settings and resource limits
    health                   the kinds of health reasons, and the marks of doubtful answers
    errors, stats            exceptions; counters and status snapshots
    abbreviation, bounded, due_queue, spelling      small helpers

    members/         membership: SWIM failure detection, joining, admission, the overlay
    replica/         replication: the key-value state, broadcast, anti-entropy
    user_messages/   messages and queries of programs, which are never stored
    legacy/          interoperation with legacy nodes
    wire/            message types, encoding, decoding, encryption

Terms:

    link         one WebSocket connection; to *dial* is to open one
    member       another node of the cluster; a *peer* is one that we have a link to
    native node  one that signs its member record; a *legacy node* (TypeScript, or 0.1) does not
    entry        a key with its value and version; the greater version wins
    row          the entry of a member: its signed *record*, and a *verdict* such as suspected
    set          a replicated map of entries; its *root* is the digest that peers compare

There are two sets, the data and the member table, and both replicate in the same way:
`replica.broadcast` pushes new entries, and `replica.anti_entropy` finds differences and pulls what
is missing. `members.failure_detector` and `members.reconnect` detect failed members, and
`members.member_table` explains suspicion, refutation and removal.

An incoming entry passes through `frames`, `wire.decoding` and `replica.broadcast`, which has
`replica.replica` merge it into `replica.state`, and then forwards it with `wire.encoding`.

docs/internals/protocol.md shows each message.
"""
