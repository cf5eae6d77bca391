"""Runs a node in a process, under any server. Begin with `runner`.

| module | content |
|---|---|
| `runner` | start-up and shutdown, under every server |
| `builder` | builds the engine from the core, the store and the transport |
| `workers` | elects the process that runs the engine, and connects the others to it |
| `application` | the ASGI application of a standalone node |
| `embedded`, `wsgi` | `gossip.embed` for the ASGI or WSGI application of a host project |
| `development` | the node that a write starts on a laptop |
| `django_project` | the node's settings and database in a host project |
| `uvicorn_server`, `uvicorn_protocols` | the server of `rungossip`, and its limits |
| `daphne_command`, `daphne_server` | the `daphne` command as a node, and its limits |
| `server_internals` | checks that both servers still have what these limits rely on |
| `launch` | the command that runs, and its address |
| `process` | stop signals, forced exit, garbage collection and file descriptors |
| `static_files`, `asgi_wrappers` | static files, lazy loading and the local-only check |
"""
