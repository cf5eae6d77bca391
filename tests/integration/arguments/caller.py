"""Calls every public function with generated arguments, and prints the calls that misbehave.

This runs as a separate process, because `gossip.services` uses an in-memory node under pytest:

    python -m tests.integration.arguments.caller LAYOUT PEER_URL [SAMPLE_SIZE]

The node is `inside` this process, `beside` it in another process, or in `memory`. With a sample
size, only that many parameters are checked in each family of functions, such as `cache`.
"""

import asyncio
import inspect
import os
import re
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from itertools import count, groupby, takewhile
from random import Random

import django
import uvicorn
from django.conf import settings

from gossip import services
from gossip.testing import memory_node
from gossipnode import client
from tests.integration.arguments import public_functions
from tests.integration.arguments.generated import ABSURD, COMMON_MISTAKES, STRING_SUBCLASSES, places
from tests.integration.arguments.public_functions import PEER, Synced
from tests.support.waiting import DEADLINE, eventually

OURS = (services.GossipError, client.ClientError)
NODE_BLAMED = (
    services.NoEngine,
    services.Unavailable,
    services.WatchEnded,
    services.WriteUnanswered,
    client.AnswerLost,
    client.Unavailable,
    client.UnexpectedAnswer,
    client.Unreachable,
)
ENDLESS = {"ask", "aask", "listen", "alisten"}
"""The functions whose results are opened and closed, but not read to their end."""
SENDING = {"topic", "message", "messages", "pairs"}


class Caller:
    def __init__(self, heard):
        self.heard = heard
        """A function that returns the messages that were sent since it was last called."""
        self.runner = asyncio.Runner()
        self.folders = (f"folder-{number}/" for number in count())
        self.calls = 0

    def check(self, function, parameter):
        """Yield a description of each value of `parameter` with which `function` breaks a rule."""
        valid = function.arguments("", parameter)[parameter]
        for at, (name, part, _) in enumerate(places(valid, parameter)):
            where = function, parameter, at
            problems = [
                *(self.check_subclasses(where) if type(part) is str and part else ()),
                *(self.check_mistakes(where, name) if type(part) in (int, float) else ()),
                # Don't vary the URL, because the client would look up whatever host it names.
                *(self.check_absurd(where) if parameter != "url" else ()),
            ]
            for problem in problems:
                yield f"{function.family}.{function.name}, {part!r} in {parameter}: {problem}"

    def check_subclasses(self, where):
        function, parameter, _ = where
        expected = self.observe(where, lambda text: text)
        for kind, make in STRING_SUBCLASSES.items():
            observed = self.observe(where, make)
            # As in Django, a cache key means `str(key)`. The cache also refuses a value that it
            # couldn't return with the same type.
            is_exempt = function.family == "cache" and (
                re.match(r"\[TypeError\(.GossipCache stores JSON", observed)
                or (kind == "(str, Enum)" and parameter in ("key", "keys", "data"))
            )
            if observed != expected and not is_exempt:
                yield f"{kind} gives {observed} instead of {expected}"

    def check_mistakes(self, where, name):
        # The cache leaves `delta` and `version` to Python's own checks, as Django's backends do.
        if name in ("delta", "version") or where[1] in ("entries", "messages", "message"):
            return
        for kind, make in COMMON_MISTAKES.items():
            result = self.call(where, make, self.prepare())
            if isinstance(result, Exception) and not isinstance(result, client.ConditionFailed):
                is_ours = isinstance(result, OURS) and not isinstance(result, NODE_BLAMED)
                # The HTTP API spells `if_version` as `ifVersion`.
                if not (is_ours and re.search(name.replace("_", "_?"), str(result), re.IGNORECASE)):
                    yield f"{kind} raises {result!r}"

    def check_absurd(self, where):
        for kind, make in ABSURD.items():
            result = self.call(where, make, self.prepare(reuse=True))
            if isinstance(result, NODE_BLAMED):
                yield f"{kind} raises {result!r}"

    def prepare(self, *, reuse=False):
        """Return a folder in which the key `a` exists."""
        folder = "shared/" if reuse else next(self.folders)
        if services.get_value(f"{folder}a") != 5:
            services.set(f"{folder}a", 5)
        return folder

    def observe(self, where, make):
        """Describe the result of a call and its effects, without what varies between calls."""
        function, folder = where[0], self.prepare()
        sends = SENDING & {each.name for each in function.parameters}
        if sends:
            self.heard()
        services.untag("role")
        services.batch([services.Write("constance/GREETING", delete=True)])
        seen = [
            self.call(where, make, folder),
            [*services.entries(prefix=folder), *services.entries(prefix="constance/")],
            services.tags(),
            [(each.record.node_id, each.record.tags) for each in services.members("all")],
            self.heard() if sends else [],
        ]
        # Replace whole times, because `repr()` omits their seconds and microseconds if those are 0.
        return re.sub(r"datetime\([^)]*\)|0x\w+|\d+", "N", repr(seen))

    def call(self, where, make, folder):
        """Make a call with one place replaced, and return its result or its exception."""
        function, parameter, at = where
        arguments = function.arguments(folder, parameter)
        _, part, replace = list(places(arguments[parameter], parameter))[at]
        self.calls += 1
        try:
            arguments[parameter] = replace(make(part))
            result = function.call(**arguments)
            if isinstance(result, Awaitable | AsyncIterator | AbstractAsyncContextManager):
                return self.runner.run(_use_async(function, result))
            return _use(function, result)
        except Exception as error:  # noqa: BLE001  # The exception is the result to check.
            return error


def _use(function, result):
    if function.name in ENDLESS:
        return result.close()
    if not isinstance(result, Iterator):
        return result
    items = []
    with suppress(Synced):
        for item in result:
            items.append(item)
            if function.name.startswith("watch"):
                return result.close() or items
    return items


async def _use_async(function, result):
    if inspect.isawaitable(result):
        result = await result
    async with AsyncExitStack() as stack:
        if hasattr(result, "__aenter__"):
            await stack.enter_async_context(result)
            return None
        if not isinstance(result, AsyncIterator):
            return result
        if hasattr(result, "aclose"):
            stack.push_async_callback(result.aclose)
        items = []
        with suppress(Synced):
            async for item in result:
                items.append(item)
                if function.name.startswith("watch"):
                    break
        return items


def listen_on_peer(peer):
    stream = peer.listen()

    def heard():
        # Broadcasts arrive in order, and so do the messages to one node, but one kind can overtake
        # the other. Mark the end of both kinds, and list them separately.
        services.send_many([services.Outgoing("end", 0), services.Outgoing("end", 0, PEER)])
        messages = []
        for _ in range(2):
            messages += takewhile(lambda message: message.topic != "end", stream)
        messages.sort(key=lambda message: bool(message.to))
        return [(message.topic, message.value, message.to) for message in messages]

    return heard


def parameters_to_check(functions, sample_size):
    """Yield each `(function, parameter)`, or a seeded sample from each family of functions."""
    for _, family in groupby(functions, lambda function: function.family):
        pairs = [(function, each.name) for function in family for each in function.parameters]
        yield from Random(1).sample(pairs, sample_size) if 0 < sample_size < len(pairs) else pairs


def main(layout, peer_url, sample_size=0):
    settings.CONSTANCE_CONFIG = {"GREETING": ("Hello", "")}
    django.setup()
    if layout == "memory":
        scope = memory_node()
        functions, caller = public_functions.of_testing(scope.__enter__()), Caller(list)
    else:
        port = int(os.environ["PORT"])
        functions = public_functions.of_django_api()
        if layout == "inside":
            config = uvicorn.Config("gossipnode.asgi:application", port=port, access_log=False)
            threading.Thread(target=uvicorn.Server(config).run, daemon=True).start()
            functions += public_functions.of_clients(f"http://127.0.0.1:{port}")
        peer = client.Client(peer_url, timeout=DEADLINE)
        # Each observation includes the member list, so wait until both nodes know each other. The
        # peer's list also contains the peer itself.
        eventually(lambda: len(peer.members("active")) == 2)
        eventually(lambda: services.ready().ready)
        eventually(lambda: services.members(tag=["role=peer"]))
        caller = Caller(listen_on_peer(peer))
    for function, parameter in parameters_to_check(functions, int(sample_size)):
        # If a call hangs, the last of these lines shows the function.
        print(function.family, function.name, parameter, file=sys.stderr, flush=True)
        for problem in caller.check(function, parameter):
            print(ascii(problem), flush=True)
    print(f"{caller.calls} calls", flush=True)
    services.set("last", 1, copies=1 if layout == "memory" else 2)
    # The server's thread can't receive a signal, so don't wait for it.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
