"""Code that local and `--url` imports and exports share. It doesn't need Django to be set up.

An import has two steps. Start reading at `files.plan_import`, which validates the source and copies
the entries to import into a temporary database (a `Spool`). Only then are the entries written to
the node's database (`gossip.management.archiving`) or sent to a running node
(`gossipnode.cli.transfer`). `gossip.formats` reads and describes the files themselves.
"""
