"""Finds the public functions by introspection, and provides valid arguments for them.

A new function is covered automatically. If it has a parameter with a new name, the tests fail until
you add a valid value to `valid_arguments`.
"""

import inspect
import json
import os
from collections.abc import Callable
from typing import NamedTuple

from django.template import Context, Engine

from gossip import services, testing
from gossip.cache import GossipCache
from gossip.constance import GossipBackend
from gossip.templatetags.gossip import register
from gossipnode import client
from tests.support.waiting import DEADLINE

PEER = "peer"
SETTING = "GREETING"
_ALWAYS_PASSED = {"prefix", "current", "on_synced", "url", "wait", "within"}
"""Optional parameters without which a call would wait, or see other keys or another node."""


class Synced(Exception):
    """Ends a client's watch after it has reported what exists."""


class Function(NamedTuple):
    family: str
    name: str
    call: Callable
    parameters: list[inspect.Parameter]

    def arguments(self, folder, including):
        """Return valid arguments: the required ones, and the one called `including`."""
        valid = valid_arguments(self.family, self.name, folder)
        return {
            each.name: valid[each.name]
            for each in self.parameters
            if each.default is each.empty or each.name in {including, *_ALWAYS_PASSED}
        }


def of_django_api():
    """Return the functions that a Django project calls in its own process."""
    exported = [(name, getattr(services, name)) for name in services.__all__]
    return [
        *(_function("services", name, it) for name, it in exported if inspect.isfunction(it)),
        # `get_backend_timeout` is a helper of Django's base class, which our backend doesn't use.
        *(it for it in _methods("cache", GossipCache("", {})) if it.name != "get_backend_timeout"),
        *_methods("constance", GossipBackend()),
        *(_template_filter(name, function) for name, function in register.filters.items()),
    ]


def of_clients(url):
    """Return the constructors and methods of both clients, which talk to the node at `url`."""

    def use_client(**options):
        with client.Client(**options) as made:
            return made.get("missing")

    async def use_async_client(**options):
        async with client.AsyncClient(**options) as made:
            return await made.get("missing")

    return [
        _function("client", "Client", client.Client, use_client),
        _function("client", "AsyncClient", client.AsyncClient, use_async_client),
        *_methods("client", client.Client(url, timeout=DEADLINE)),
        *_methods("client.async", client.AsyncClient(url, timeout=DEADLINE)),
    ]


def of_testing(node):
    """Return the methods of an in-memory node, and `override_entries`."""

    def override(entries):
        with testing.override_entries(entries):
            return [services.get_value(str.__str__(key)) for key in entries]

    def set_member(node_id, status="active", tags=None):
        node.set_member(node_id, status, **({} if tags is None else {"tags": tags}))

    return [
        *_methods("testing", node),
        _function("testing", "set_member(tags)", set_member),
        _function("testing", "override_entries", override),
    ]


def valid_arguments(family, name, folder):
    """Return a valid value for each parameter. The key `{folder}a` exists during the call."""
    api = client if family.startswith("client") else services
    key = SETTING if family == "constance" else f"{folder}a"
    topic, value = f"{folder}topic", {"name": "text"}
    line = json.dumps({"key": f"{folder}b", "version": 1000, "value": value}).encode()
    entry = services.Entry(f"{folder}b", 1000, b"1", origin=PEER)
    query = api.Message(PEER, topic, b"1" if api is services else 1, reply=topic)
    return {
        "after": f"{folder}0",
        "answer": lambda message: 1,
        "before": 1000,
        "copies": 1,
        "current": True,
        "data": {key: value},
        "default": "text",
        "delta": 1,
        "dry_run": True,
        "entries": {key: value} if family == "testing" else [entry],
        "exact": False,
        "if_absent": False,
        "if_version": 1,
        "internal": False,
        "key": key,
        "keys": [key],
        "kind": "started",
        "kinds": ["data_set"],
        "limit": 1,
        "lines": [line],
        "merge": False,
        "message": query,
        "messages": [(topic, value), services.Outgoing(topic, 1, PEER)],
        "name": "role",
        "newer_than": 1,
        "node_id": "absent",
        "on_synced": _raise_synced,
        "only_if": services.OneOf(["1-00000000"]) if api is services else client.AtVersion(1),
        "pairs": [(topic, value)],
        "partial": True,
        "prefix": folder,
        "query": True,
        "retries": 1,
        "sender": "absent",
        "startup_timeout": 1,
        "status": "active",
        "tag": ["role=peer"],
        "tags": {"role": "text"},
        "timeout": 600,
        "tls": None,
        "to": PEER,
        "token": "token",
        "tombstones": True,
        "topic": topic,
        "ttl": 600,
        "url": f"http://127.0.0.1:{os.environ['PORT']}",
        "value": "text" if name.endswith("tag") else value,
        "version": 1,
        "wait": 30,
        "within": 0.1 if name == "wait" else 30,
        "writes": [api.Write(key, "text", ttl=600)],
    }


def _raise_synced():
    raise Synced


def _function(family, name, signed, call=None):
    parameters = inspect.signature(signed).parameters.values()
    named = [
        each for each in parameters if each.kind not in (each.VAR_KEYWORD, each.VAR_POSITIONAL)
    ]
    return Function(family, name, call or signed, named)


def _methods(family, instance):
    names = [name for name, _ in inspect.getmembers(type(instance), inspect.isfunction)]
    return [_function(family, name, getattr(instance, name)) for name in names if name[0] != "_"]


def _template_filter(name, function):
    engine = Engine(builtins=["gossip.templatetags.gossip"])

    def render(**arguments):
        template = engine.from_string(f"{{{{ {f'|{name}:'.join([*arguments, 'None'][:2])} }}}}")
        return template.render(Context(arguments))

    return _function("template", name, function, render)
