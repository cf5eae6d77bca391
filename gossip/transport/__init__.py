"""Outgoing connections to peers. Incoming ones reach `gossip.consumers`.

`client` dials WebSockets, and `fetcher` reads from legacy nodes over HTTP. Both use `resolver` (DNS
and the address filter), `connecting` (Happy Eyeballs) and `tls`.
"""
