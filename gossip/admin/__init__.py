"""Django's admin for one node: its health, its members, its history and its entries.

A standalone node loads it when its URLs are first needed, so it costs nothing where nobody uses
it. All changes go through `gossip.services`.

`entries` shows the table of entries, with the list of `changelist`. `pages` shows what the node has
in memory, on the bases in `live`. `tables` registers them all with any admin site. `site`, `auth`
and `urls` are for a standalone node.
"""
