"""Small helpers that need no node. They import nothing of `gossip` outside this package."""
