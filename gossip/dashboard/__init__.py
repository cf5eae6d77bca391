"""The status page at `/`: the server renders it, and a small script keeps it current.

`views` builds its context from `queries` (filters and paging), `rows` (formatting), `summaries`
(headline and history), `charts` and `texts`.
"""
