"""Who is in the cluster, as this node sees it. Start with `member`, and then read `member_list`.

member         one member: its row, verdict and status
member_list    the base class of the member table: lookups and change notifications
tags           this node's tags and their expiry
row_delta      delta encoding of rows
unlisted       keeps the rows of members that left or were forgotten
reserved_ids   stops other nodes from using an ID that is derived from a node's key
isolation      shows all members as suspected while no peer responds
clock_skew     compares this node's clock with the peers' clocks
slow_links     prevents false suspicions on slow or saturated connections
eager_links    chooses the connections on which new entries are forwarded
sizes          the cluster sizes at which behaviour changes
"""
