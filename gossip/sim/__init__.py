"""A deterministic simulator that runs the real core in virtual time: same seed, same trace.

cluster, scenario             the entry points; the repr of a scenario is Python code
host, process, disk           one machine
world, scheduler, network     what all hosts share
conditions                    delays and faults of the network and the disks
services                      the rules of `gossip.services`, in virtual time
clients, history, judge       simulated clients, what they saw, and its consistency checker
invariants, trace             checks of each reply, and a digest of the run
study, report                 the measurements of `simulategossip`
"""
