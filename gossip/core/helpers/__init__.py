"""Small data structures and text formatters that know nothing of the protocol.

The modules are independent, so start with the one that you need.
"""
