"""Consul's key-value API, `/v1/kv/:key`, over the replicated data."""

from collections.abc import AsyncIterator, Awaitable
from contextlib import AbstractAsyncContextManager
from functools import cached_property
from typing import ClassVar, Final, cast

import msgspec
from django.http.response import HttpResponseBase
from rest_framework.exceptions import ParseError
from rest_framework.request import Request

from gossip import services
from gossip.api import parsers, permissions
from gossip.api.permissions import AccessLevel, require_right, rights_of
from gossip.api.responses import json_text
from gossip.consul.base import QueryView, UnsupportedFeature, integer
from gossip.consul.blocking import require_complete
from gossip.services import Absent, All, AtVersion, ChangeKind, Condition, Entry, Present

RAW: Final = {
    # A browser must not run a value as a page or a script of this site.
    "Content-Type": "text/plain; charset=utf-8",
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "sandbox",
}
_KINDS: Final = frozenset({ChangeKind.DATA_SET, ChangeKind.DATA_DELETED})


class KvView(QueryView):
    """One key, or with `recurse` or `keys` all that begin with it."""

    needs: ClassVar = {
        "GET": AccessLevel.READ,
        "PUT": AccessLevel.WRITE,
        "DELETE": AccessLevel.WRITE,
    }
    parameters: ClassVar = {
        "GET": {"recurse", "keys", "separator", "raw"},
        "PUT": {"cas", "flags"},
        "DELETE": {"recurse", "cas"},
    }

    @cached_property
    def key(self) -> str:
        key: str = self.kwargs["key"]
        # Only to refuse invalid UTF-8: it drops a trailing slash, which is part of Consul's keys.
        parsers.key_in_path(self.request, key)
        return key

    async def get(self, request: Request, **path: str) -> HttpResponseBase:
        self.lists_keys = "recurse" in request.GET or "keys" in request.GET
        if not self.lists_keys:
            require_right(request, "read", services.checked_key(self.key))
        response = await super().get(request, **path)
        if "raw" in request.GET and not self.lists_keys and response.status_code == 200:
            for name, value in RAW.items():
                response[name] = value
        return response

    async def put(self, request: Request, **_path: str) -> HttpResponseBase:
        require_right(request, "write", self.key)
        if integer(request, "flags"):
            raise UnsupportedFeature("flags other than 0, which locks use too")
        if "Transfer-Encoding" in request.headers and not hasattr(request, "scope"):
            # Django would read an empty body.
            raise UnsupportedFeature("a body without Content-Length under WSGI")
        try:
            text = parsers.raw_body(request).decode()
        except UnicodeDecodeError:
            raise UnsupportedFeature("values that are not UTF-8") from None
        return await _written(services.aset(self.key, text, only_if=_condition(request)))

    async def delete(self, request: Request, **_path: str) -> HttpResponseBase:
        require_right(request, "write", self.key)
        only_if = _condition(request)
        if "recurse" in request.GET and only_if is not None:
            raise ParseError("`recurse` and `cas` exclude each other")
        # Keys that the node has yet to get would survive the delete.
        require_complete()
        if "recurse" in request.GET:
            return await _written(services.adelete_prefix(self.key))
        return await _written(services.adelete(services.checked_key(self.key), only_if=only_if))

    def watch(self) -> AbstractAsyncContextManager[services.Watch]:
        if self.lists_keys:
            return services.watch(kinds=_KINDS, prefix=self.key)
        return services.watch(kinds=_KINDS, key=self.key)

    async def body(self) -> AsyncIterator[bytes]:
        query = self.request.GET
        if not self.lists_keys:
            if (entry := await services.aget(self.key)) is not None:
                yield _value(entry) if "raw" in query else msgspec.json.encode([_pair(entry)])
            return
        opening = b"["
        async for items in self._names() if "keys" in query else self._pairs():
            if items:
                yield opening + msgspec.json.encode(items)[1:-1]
                opening = b","
        if damaged := (await services.aoverview()).damaged:
            raise services.Unavailable(f"the list may lack keys that are damaged: {damaged}")
        if opening == b",":
            yield b"]"
        elif "keys" in query and not self.key:
            yield b"[]"

    async def _pairs(self) -> AsyncIterator[list[object]]:
        async for step in permissions.slices(rights_of(self.request), prefix=self.key):
            yield [_pair(entry) for entry in step]

    async def _names(self) -> AsyncIterator[list[object]]:
        """Yield the keys, each cut after its first separator after the prefix."""
        separator, last = self.request.GET.get("separator", ""), None
        async for step in permissions.slices(rights_of(self.request), prefix=self.key):
            names: list[object] = []
            for entry in step:
                at = entry.key.find(separator, len(self.key)) if separator else -1
                name = entry.key if at < 0 else entry.key[: at + len(separator)]
                if name != last:
                    names.append(last := name)
            yield names


def _value(entry: Entry) -> bytes:
    """Return the UTF-8 of a text, and the JSON of any other value."""
    value = cast("bytes", entry.value)
    return msgspec.json.decode(value, type=str).encode() if value.startswith(b'"') else value


def _pair(entry: Entry) -> dict[str, object]:
    # msgspec writes bytes in Base64.
    return {
        "LockIndex": 0,
        "Key": entry.key,
        "Flags": 0,
        "Value": _value(entry) or None,
        "CreateIndex": entry.version,
        "ModifyIndex": entry.version,
    }


def _condition(request: Request) -> Condition | None:
    parsers.refuse_conditions(request, "Conditions in headers are not supported here: use `cas`")
    if (version := integer(request, "cas")) is None:
        return None
    # A key that has expired keeps its version for a while.
    return All((Present(), AtVersion(version))) if version else Absent()


async def _written(write: Awaitable[object]) -> HttpResponseBase:
    """Return `false` if the condition does not hold. It is no error to delete an absent key."""
    try:
        await write
    except services.UnknownKey:
        pass
    except services.WriteRefused as refusal:
        if refusal.reason != "condition":
            raise
        return json_text(b"false")
    return json_text(b"true")
