"""The node's management commands, and the code behind them.

Start with `commands.rungossip`, which runs a node, or `commands.gossip`, which has the subcommands
for backups, imports, exports, cluster keys and tokens. `running` is the entry point of a standalone
node's `manage.py`, and replaces Django's `migrate` and `runserver` with the modules of those names.
"""
