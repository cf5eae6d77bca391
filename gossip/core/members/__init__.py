"""Membership: the member table, failure detection, and the links between members.

    record             the signed record with which a node describes itself
    member             one member: its row, verdict and status
    member_table       merges rows, and writes verdicts into them
    member_list        the base class of the table: queries, and notices of changes
    timeouts           from suspected to lost, and from lost to removed
    witnesses          doubts a member that we cannot reach once its witness has gone
    isolation          what a node shows while it hears nobody
    reserved_ids       ids that belong to one node key
    unlisted           the rows of members that left or were forgotten
    own_record         publishes our record, and refutes suspicions
    tags               the tags in our record, and their expiry
    row_delta          delta encoding of rows
    missing            members of the last run that this one has not met yet

    failure_detector   SWIM probes, direct and indirect, with Lifeguard's local health
    slow_links         prevents false suspicions on slow and saturated links
    reconnect          redials broken links, and suspects members that cannot be dialed
    clock_skew         compares our clock with those of the peers

    dial_scheduler     which address is dialed when: bootstrap, backoff, rate limit
    sizes              the sizes of a cluster at which a rule changes
    overlay            how many links a node keeps, and to whom
    eager_links        the few links on which new entries are forwarded
    join               the handshake on a new link
    admission          mutual authentication before a join
    admission_rules    cluster keys, the members file, and what a proof signs

Begin with `member_table`: it explains the life cycle of a row.
"""
