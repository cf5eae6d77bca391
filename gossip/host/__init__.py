"""Runs a node in a process, under any server. Begin with `runner`.

| module | content |
|---|---|
| `runner` | start-up and shutdown, under every server |
| `builder` | builds the engine from the core, the store and the transport |
| `election` | elects the process that runs the engine |
| `connect` | connects all other processes to that one, through `gossip.rpc` |
| `redis` | everything that only a node with Redis needs |
| `application` | the ASGI application of a standalone node |
| `embedded`, `wsgi` | `gossip.embed` for the ASGI or WSGI application of a host project |
| `development` | the node that a write starts on a laptop |
| `django_project` | the node's settings and database in a host project |
| `daphne_command` | runs a node in the `daphne` command |
| `servers` | the limits that a node adds to uvicorn and Daphne |
| `launch` | the command that runs, and its address |
| `process` | stop signals, forced exit, garbage collection and file descriptors |
| `static_files`, `asgi_wrappers` | static files, lazy loading and the local-only check |
"""
