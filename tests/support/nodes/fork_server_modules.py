"""Preloads the modules that the fork server in `fork_server.py` shares with its forks.

A module listed here must not need Django's settings, start a thread or install a Twisted reactor.
"""

import gc
import sys
from importlib import import_module

# Always cache bytecode, as tests/conftest.py does. Otherwise, multiprocessing would pass on the
# shell's `PYTHONDONTWRITEBYTECODE` setting.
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
    "httpx2",
    "rich.console",
    "gossip.conf",
    "gossip.runtime.engine",
    "gossip.stores.identity",
    "gossip.transport.client",
):
    import_module(name)

# Freeze the loaded objects. The garbage collector then never writes to them, so the forks can keep
# sharing their memory pages.
gc.collect()
gc.freeze()
