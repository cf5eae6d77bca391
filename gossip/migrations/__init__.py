"""The Django migrations for the node's tables. Start with `gossip.models`, which describes them."""
