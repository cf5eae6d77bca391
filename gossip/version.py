"""The version of this release. `gossip` re-exports it; what `gossip` imports reads it here."""

__version__ = "0.8.0"
