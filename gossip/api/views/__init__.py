"""The API views. Each validates its request, calls `gossip.services` and serializes the result.

Start with `NodeView` in `base`. Its subclasses are in `data`, `cluster`, `streams`, `monitoring`
and `docs`.
"""
