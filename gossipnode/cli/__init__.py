"""The command `gossipnode`: runs a node, and is a client of any node for a terminal or a script.

`main` runs the command and turns errors into one line and an exit code (`exit_codes`). Each
command imports what it needs only when it runs, so that `gossipnode get` never loads Django, and
`gossipnode run` never loads the client.
"""
