"""The views. Each checks its request, calls `gossip.services` and serialises the result.

`base` has their base class; they are in `data`, `cluster`, `streams`, `monitoring` and `docs`.
"""
