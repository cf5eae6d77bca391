"""What a member says about itself. Start with `record`.

    record      the signed record that describes a node
    addresses   validates the URLs and IP addresses in records, or from any other source

What this node knows about the other members is in `gossip.core.roster`.
"""
