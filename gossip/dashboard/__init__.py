"""The status page at `/`, which is rendered on the server and refreshed by a small script.

Start reading at `views`, which builds each view (tab) of the page from the other modules:

- `queries` handles query parameters, filters and pagination.
- `rows` formats members, entries, times and sizes.
- `summaries` writes the health headline and the history lines.
- `facts` lists this node's settings and counters.
- `tags` groups members by tag, and `folders` groups keys by prefix.
- `charts` computes the statistics and the topology diagram.
- `texts` has labels, and converts the texts of `gossip.texts.health_advice` to HTML.
"""
