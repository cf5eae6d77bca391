"""The texts that users read, and the functions that make a text safe to show.

This package imports nothing else from `gossip`. Start with the module for the kind of text:

| module | content |
|---|---|
| `health_advice` | what each health problem means, and what to do about it |
| `http_errors` | the reason, effect and hint of an HTTP error |
| `console_messages` | the sentences for log events on a terminal |
| `redis_errors` | the causes and remedies for errors of Redis |
| `prefixes` | the commands' hint about a `*` in a prefix |
| `escaping`, `markup`, `redaction` | escape control characters and HTML, and hide secrets |
"""
