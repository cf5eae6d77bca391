"""A node's inputs and outputs, and the context that all its components share.

Start with `events` and `effects`, and then read `context`.

    events, effects      the inputs and the outputs of a node
    message_items        the application messages that those events and effects carry
    config               the settings of a node
    context              what the components share: time, timers, the effect queue
    links, link_timing   the open connections, and their latency and throughput
"""
