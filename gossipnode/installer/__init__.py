"""What the commands know about a node that `make install` has installed."""
