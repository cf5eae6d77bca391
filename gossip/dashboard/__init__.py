"""The status page at `/`: the server renders it, and a small script keeps it current.

`views` builds each view from `queries` (addresses, filters and paging), `rows` (formatting),
`summaries` (headline and history), `facts` (this node), `tags` (services), `folders` (keys),
`charts` and `texts`.
"""
