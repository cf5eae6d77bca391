"""The gossip protocol as a machine without I/O.

`Node.handle(event, now)` is the only entry point. `events` lists what can happen to a node,
`effects` what a node can ask for. The core reads no clock, opens no socket and never calls the
global random generator, so the same code runs on a server and in the simulator, and the same seed
gives the same trace.

    node         the entry point: passes each event to the part that handles it
    frames, exchanges            the same for frames, and for the exchanges in them
    events, effects, errors
    config, limits, stats        settings, bounds, counters
    context, links, bounded      what the parts of a node share

    wire/        frames to typed messages and back
    replica/     sets of entries: how they spread and are repaired; the data
    members/     the member table, failure detection, connections
    posts/       messages of users, which are never stored
    legacy/      nodes that do not sign their records

The data and the members are two sets of the same kind: `replica.share` spreads new entries,
`replica.repair` finds and repairs differences. A member is an entry that its own node signs:
`members.table` says how it is suspected, refutes that, or is removed; `members.probes` and
`members.contacts` find out who is silent.

An entry in a frame passes through `frames`, `wire.decoding`, `replica.replica`, `replica.state` and
`replica.share`, which forwards it with `replica.outbox` and `wire.encoding`.

docs/protocol.md shows each message.
"""
