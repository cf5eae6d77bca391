"""The limits that a node adds to uvicorn under `rungossip`, and to the `daphne` command.

Start with `uvicorn_server`, which `manage.py rungossip` uses.

| module | content |
|---|---|
| `uvicorn_server`, `uvicorn_protocols` | the server of `rungossip`, and its limits |
| `daphne_server` | a smaller set of limits for the `daphne` command |
| `broken_responses` | how both servers handle stalled clients and unfinished responses |
| `server_internals` | checks that both servers still have the private APIs that these limits use |
"""
