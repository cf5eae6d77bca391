"""What `tests.support.warm` imports before it forks, once for each process that runs tests.

No module here needs Django's settings, starts a thread or chooses Twisted's reactor.
"""

import gc
import sys
from importlib import import_module

# multiprocessing hands on what the shell has set; see tests/conftest.py.
sys.dont_write_bytecode = False

for name in (
    "django.contrib.admin",
    "django.core.management",
    "django.db.backends.sqlite3.base",
    "django.db.migrations.autodetector",
    "psycopg",
    "requests",
    "yaml",
    "redis.asyncio",
    "channels.routing",
    "channels_redis.pubsub",
    "h11",
    "websockets.asyncio.client",
    "websockets.asyncio.server",
    "uvicorn",
    "uvicorn.protocols.http.httptools_impl",
    "uvicorn.protocols.websockets.websockets_sansio_impl",
    "autobahn.twisted.websocket",
    "twisted.internet.asyncioreactor",
    "twisted.internet.endpoints",
    "twisted.web.http",
    "httpx",
    "rich.console",
    "typer",
    "gossip.conf",
    "gossip.runtime.engine",
    "gossip.stores.identity",
    "gossip.transport.client",
):
    import_module(name)

# Forks share the memory of what the garbage collector leaves alone.
gc.collect()
gc.freeze()
