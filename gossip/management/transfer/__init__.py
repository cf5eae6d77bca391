"""What `import` and `export` share, on a local database and by URL. Nothing needs Django's apps.

An import has two steps. First `files.plan_import` reads the whole source into a spool, and refuses
it at the first fault. Only then do the entries go to the database (`gossip.management.archiving`)
or to a running node (`gossipnode.cli.transfer`).
"""
