"""Small helpers that work without a node, and import nothing else from `gossip`.

The modules can be read in any order. The most widely used one is `log`.
"""
