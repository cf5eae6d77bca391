"""Small helpers for sockets, servers and processes, which work without a node.

The modules can be read in any order. Of the rest of `gossip`, they use only the logger.
"""
