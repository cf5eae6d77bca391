"""Django's admin for one node: its entries, its members and the input that it refused.

A standalone node loads it when its URLs are first needed, so it costs nothing where nobody uses
it. All changes go through `gossip.services`.

`entries` and `stored` have the model admins, `changelist` their lists, and `tables` registers them.
`pages` shows what the node has in memory. `site`, `auth` and `urls` are for a standalone node.
"""
