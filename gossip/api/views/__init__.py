"""The API views. Most validate a request, call `gossip.services` and serialize the result.

Start with `NodeView` in `base`. Its subclasses are in `data`, `cluster`, `streams`, `monitoring`
and `docs`.
"""
