"""A deterministic simulator that runs clusters of real nodes in virtual time.

It runs `gossip.core` on a simulated network and simulated disks, for the tests and for the
`simulategossip` command. The same seed always produces the same events. Start reading at `cluster`.

    cluster, scenario           the entry points: control a cluster, or describe a run as a value
    host, process, disk         one simulated machine
    world, scheduler, network   the clock and the network that all hosts share
    conditions                  delays and faults of the network and the disks
    services                    the equivalent of `gossip.services` in virtual time
    clients, history, judge     simulated clients, their responses, and the consistency checker
    invariants, trace           checks of each reply to a write, and a hash of all events
    study, report               the measurements that `simulategossip` prints
"""
