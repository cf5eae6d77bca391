"""Starts and stops a node inside a process, under any server or management command.

Start with `runner`, which describes the steps of startup and shutdown.

| module | content |
|---|---|
| `runner` | start-up and shutdown, under every server |
| `entry` | the entry points of servers and programs, which call `runner` |
| `builder` | builds the engine from the core, the store and the transport |
| `status_messages` | the startup lines, the `ready` event, and health problems on a terminal |
| `preparation` | migrates the tables and checks the databases before the engine is built |
| `election` | elects the process that runs the engine |
| `same_node` | checks that the elected process belongs to the same node as this process |
| `connect` | connects the other processes to the elected process, through `gossip.rpc` |
| `lookup` | finds a node for `gossip.services` in a process that runs none |
| `redis` | what a node with Redis needs, and the cached snapshot of the cluster |
| `django_project` | adds the node's settings and database to a Django project |
| `site_settings` | builds the settings of a site's node |
| `checkout` | finds mistakes in the settings of the standalone project |
| `servers` | the limits that a node adds to uvicorn and Daphne |
| `localhost` | keeps other users from taking the node's port on `::1` |
| `launch` | the role of this process, its command, and the address that it listens on |
| `process` | stop signals, forced exit, garbage collection and file descriptors |
| `static_files`, `asgi_wrappers` | static files, lazy loading and the local-only check |
"""
