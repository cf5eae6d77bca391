"""The HTTP API: Django REST framework views that call `gossip.services` and respond with JSON.

Start reading at `urls.py` and `views/base.py`. A standalone node normally serves the views with
`handler.py`, and so does `manage.py rungossip` in a Django site. If a site includes `gossip.urls`,
its own server runs the views behind the site's middleware.

- Access control: `middleware` (hosts, CORS), `permissions` (each route's guard), `access_rules`
  (who may read and write), `scopes` (which keys a token may use), `policies` and `authentication`
  (the project's `REST_FRAMEWORK` setting).
- Input: `requests`, `uploads`, `throttling`, `options`, `parsers`, `batches`.
- Output: `serializers`, `responses`, `exceptions`, `statistics`, `metrics`, `schema` (OpenAPI).
- Server-sent events: `events` (changes to keys and members), `messages` (application messages).
"""
