"""How the nodes agree on which members are alive. Start with `member_table`.

    member_table   merges rows from peers, and writes verdicts
    own_record     publishes this node's record, and refutes suspicions
    timeouts       marks suspected members as lost, and removes lost members
    witnesses      suspects unreachable members when their contact in the cluster fails
    missing        searches for members that were known before a restart

A member's failure passes through these modules:

1. If a connection breaks, `peering.reconnect` tries to open it again. If a member goes silent,
   `peering.failure_detector` pings it, first directly and then through other members.
2. `member_table` records that the member is suspected, and this verdict replicates like a write.
3. If the suspected member is alive, it receives the suspicion too. Its `own_record` then announces
   to the cluster that it is still running.
4. If no such announcement arrives, `timeouts` marks the member as lost. `peering.overlay` keeps
   trying to reconnect.
"""
