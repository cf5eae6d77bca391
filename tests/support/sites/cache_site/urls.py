"""Views that use the caches, for tests and for the benchmark."""

import time

from django.core.cache import caches
from django.http import JsonResponse
from django.urls import include, path

VALUE = {"status": "active", "timestamp": 1234567890}


def count(request, key):
    caches["gossip"].add(key, 0)
    return JsonResponse({"count": caches["gossip"].incr(key)})


async def acount(request, key):
    await caches["gossip"].aadd(key, 0)
    return JsonResponse({"count": await caches["gossip"].aincr(key)})


def timed(request, alias, times):
    """Return the mean duration of each cache operation in a synchronous view, in seconds."""
    cache = caches[alias]

    def mean(call, expected, times):
        began = time.perf_counter()
        for _ in range(times):
            assert call() == expected
        return (time.perf_counter() - began) / times

    return JsonResponse(
        {
            "set": mean(lambda: cache.set("key", VALUE), None, max(1, times // 20)),
            "get": mean(lambda: cache.get("key"), VALUE, times),
            "miss": mean(lambda: cache.get("absent"), None, times),
        }
    )


urlpatterns = [
    path("count/<key>", count),
    path("acount/<key>", acount),
    path("timed/<alias>/<int:times>", timed),
    path("", include("gossip.urls")),
]
