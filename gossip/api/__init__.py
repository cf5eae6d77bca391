"""The HTTP API: Django REST framework views over `gossip.services`, with JSON responses.

Start with `urls.py` and `views/base.py`. A standalone node serves the views with `handler.py`; in a
host project they run behind the project's own handler and middleware.

- Access: `middleware` (hosts, CORS), `permissions` (tokens and their scopes).
- Input: `requests`, `uploads`, `throttling`, `options`, `parsers`, `batches`.
- Output: `serializers`, `responses`, `exceptions`, `warnings`, `metrics`, `schema` (OpenAPI).
- Server-sent events: `events` (changes), `messages` (user messages).
"""
