"""The `gossipnode` command, which runs a node or acts as a client for terminals and scripts.

Start with `main`, which dispatches the subcommands and turns errors into a one-line message and an
exit code (`exit_codes`). Each subcommand imports its dependencies lazily, so that `gossipnode get`
never loads Django, and `gossipnode run` never loads the client.
"""
