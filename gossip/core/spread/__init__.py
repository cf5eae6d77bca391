"""Spreads the entries of a replicated set between nodes. Start with `broadcast`.

The data and the member table both use these modules.

    broadcast      pushes new entries to peers, and forwards them up to the hop limit
    pacing         the rate limit that batches frequent writes into fewer frames
    anti_entropy   finds differences from a peer, and pulls the missing entries
"""
