"""Writes the node's log. Start with `logger`, which the rest of the code uses.

| module | content |
|---|---|
| `logger` | the logger of the node's events, and limits on repeated warnings |
| `configuration` | sets up the handlers, the levels and the logfmt format |
| `console` | the format of the log on a terminal |
| `stderr` | a standard error that never blocks the node |
"""
