"""Views that expose the behavior and process state that an embedded node must not change."""

import gc
import logging
import os
import resource
import signal
import time
from pathlib import Path

from django.http import HttpResponse, JsonResponse
from django.urls import include, path


def upload(request):
    return HttpResponse(str(len(request.read())))


def process(request):
    handlers = [signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)]
    return JsonResponse(
        {
            "signals": [getattr(each, "__qualname__", str(each)) for each in handlers],
            "descriptors": resource.getrlimit(resource.RLIMIT_NOFILE),
            "frozen": gc.get_freeze_count() > 10_000,
            "log": [logging.root.level, len(logging.root.handlers)],
            "pool": request.scope.get("state", {}).get("pool"),
            "public_url": os.environ["PUBLIC_URL"],
        }
    )


def slow(request):
    """Wait until the test creates the file `go`, then respond. With a node, write a key first."""
    print("site: under way", flush=True)
    while not Path("go").exists():
        time.sleep(0.01)
    if not os.environ.get("WITH_NODE"):
        return HttpResponse("on")
    from gossip import services

    return HttpResponse(services.set("flag", "on").data)


urlpatterns = [
    path("", lambda request: HttpResponse("home")),
    *(path(view.__name__, view) for view in (upload, process, slow)),
]
if os.environ.get("WITH_NODE"):
    urlpatterns.append(path("cluster/", include("gossip.urls")))
