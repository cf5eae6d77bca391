"""Template libraries.

Start reading at `gossip`, which has the filter that reads keys in a site's templates.
`gossip_static` has the `{% static %}` tag that the node's pages outside the admin use.
"""
