"""Opens outgoing connections to peers. Incoming connections are handled by `gossip.consumers`.

Start with `client`, which opens WebSockets. `fetcher` downloads data from legacy nodes over HTTP.
Both use `resolver` for DNS and address filtering, `connecting` to try several addresses (Happy
Eyeballs), and `tls` for certificates.
"""
