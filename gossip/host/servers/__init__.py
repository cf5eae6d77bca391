"""The limits that a node adds to the two ASGI servers that can run it.

Start with `uvicorn_server`, which `manage.py rungossip` uses.

| module | content |
|---|---|
| `uvicorn_server`, `uvicorn_protocols` | the server of `rungossip`, and its limits |
| `daphne_server` | the same limits for the `daphne` command |
| `server_internals` | checks that both servers still have the private APIs that these limits use |
"""
