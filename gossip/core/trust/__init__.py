"""The rules for which peers a node trusts. Start with `admission_rules`.

    admission_rules   cluster keys, the members file, and authentication proofs
    rejections        explains why a peer wasn't admitted

`gossip.core.peering.admission` applies these rules to a new connection.
"""
