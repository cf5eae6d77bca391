"""Membership: the member table, failure detection, and the connections between members.

Start with `member_table`, which explains how the nodes agree on the list of members.

These terms are used throughout the package:

- A *record* is the signed description that a node publishes about itself.
- A *verdict* is the gossiped state of a member: alive, suspected, dead or forgotten. Users see dead
  members as lost.
- A *row* is an entry in the member table. It combines a record with a verdict.
- An *incarnation* is a number that a node increases each time it publishes its record.
- A *link* is a connection to another node, and to *dial* is to open one.
- A *gateway* is a connected member that may be the only route to another part of the network.
- *Hearsay* is information about a member that came from another node.
- *Self-doubt* is a score that rises when a node is slow itself, and makes the node wait longer
  before it suspects others.

A member's failure passes through these modules:

1. If a connection breaks, `reconnect` tries to open it again. If a member goes silent,
   `failure_detector` pings it, first directly and then through other members.
2. `member_table` records that the member is suspected, and this verdict replicates like a write.
3. If the suspected member is alive, it receives the suspicion too. Its `own_record` then announces
   to the cluster that it is still running.
4. If no such announcement arrives, `timeouts` marks the member as lost. `overlay` keeps trying to
   reconnect.

The member table:

    record             the signed record that describes a node
    member             one member: its row, verdict and status
    member_table       merges rows from peers, and writes verdicts
    member_list        the table's base class: lookups and change notifications
    timeouts           marks suspected members as lost, and removes lost members
    witnesses          suspects unreachable members when their contact in the cluster fails
    isolation          shows all members as suspected while no peer responds
    reserved_ids       stops other nodes from using an ID that is derived from a node's key
    unlisted           keeps the rows of members that left or were forgotten
    own_record         publishes this node's record, and refutes suspicions
    tags               this node's tags and their expiry
    row_delta          delta encoding of rows
    missing            searches for members that were known before a restart

Failure detection:

    failure_detector   direct and indirect SWIM probes, with Lifeguard's local health score
    slow_links         prevents false suspicions on slow or saturated connections
    reconnect          reopens broken connections, and suspects members if that fails
    clock_skew         compares this node's clock with the peers' clocks

Connections:

    dial_scheduler     schedules connection attempts, with backoff and rate limits
    dial_failures      explains why a connection attempt failed
    redirects          remembers redirects to a node's public URL
    sizes              the cluster sizes at which behaviour changes
    overlay            decides how many connections to keep, and to which members
    eager_links        chooses the connections on which new entries are forwarded
    join               the handshake on a new connection
    admission          mutual authentication before a join
    admission_rules    cluster keys, the members file, and authentication proofs
    rejections         explains why a peer wasn't admitted
"""
