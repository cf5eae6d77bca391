"""The commands that the app adds to `manage.py`. Start with `rungossip`, which runs a node."""
