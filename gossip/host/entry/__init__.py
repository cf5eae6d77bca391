"""The entry points through which a server or a program starts a node.

Each one prepares its kind of process, and then hands over to `gossip.host.runner`.

| module | content |
|---|---|
| `application` | the ASGI application of a standalone node |
| `daphne_command` | runs a node in the `daphne` command |
| `embedded`, `wsgi` | `gossip.embed` for the ASGI or WSGI application of a host project |
| `development` | starts a node automatically at the first write during development |
"""
