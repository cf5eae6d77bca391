"""A test app with signal receivers, and a page that shows what they received in this process."""

import asyncio
import atexit
import os
import threading
import time

from asgiref.sync import sync_to_async
from django.apps import AppConfig
from django.core.cache import cache, caches
from django.http import JsonResponse
from django.urls import path

from gossip import services
from gossip.background import run_in_background
from gossip.host.entry import wsgi
from gossip.signals import entry_changed, message_received, messages_missed

heard = []


def price():
    try:
        return cache.get_or_set("price", lambda: caches["gossip"].get("price"), None)
    except services.NoEngine, services.Unavailable:
        cache.set("price", "unknown", None)
        return "unknown"


def forget_price(key, **_):
    if key == "price":
        cache.delete("price")
    heard.append(key)


async def note_message(message=None, **_):
    heard.append("missed" if message is None else f"message {message.data}")


async def job():
    heard.append("job")
    if os.environ.get("JOB_WRITES"):
        while "price" not in heard:
            await services.aset("price", time.time())
            await asyncio.sleep(0.05)
        print("the job heard price", flush=True)


def write_last():
    services.set("last", 1)
    # Keep the process alive long enough for an error to be logged, if there is one.
    time.sleep(0.5)


class Shop(AppConfig):
    name = "tests.support.sites.wsgi_site"

    def ready(self):
        # Use a long timeout by default, so that signal startup doesn't time out on a busy machine.
        wsgi.START_TIMEOUT = float(os.environ.get("START_TIMEOUT", "20"))
        if os.environ.get("NO_RECEIVERS"):
            return
        entry_changed.connect(forget_price)
        message_received.connect(note_message)
        messages_missed.connect(note_message)
        run_in_background(job)
        if os.environ.get("WRITE_AT_EXIT"):
            atexit.register(write_last)
        if os.environ.get("READ_AT_IMPORT"):
            # Read through `sync_to_async` to start asgiref's shared thread, which a forked worker
            # doesn't inherit.
            asyncio.run(sync_to_async(price)())


def show(request):
    senders = sum(each.name == "gossip signals" for each in threading.enumerate())
    seen = {"pid": os.getpid(), "heard": list(heard), "price": price(), "senders": senders}
    return JsonResponse(seen)


def send(request):
    services.send("news", "hello")
    return JsonResponse({})


urlpatterns = [path("", show), path("send", send)]
