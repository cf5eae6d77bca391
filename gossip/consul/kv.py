"""Consul's key-value API, `/v1/kv/:key`, over the replicated data."""

from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import ClassVar, Final, cast

import msgspec
from django.http.response import HttpResponseBase
from rest_framework.exceptions import ParseError
from rest_framework.request import Request

from gossip import services
from gossip.api import parsers, scopes, throttling
from gossip.api.access_rules import AccessLevel
from gossip.api.responses import json_text
from gossip.api.scopes import require_right, rights_of
from gossip.consul.base import QueryView, UnsupportedFeature, integer
from gossip.consul.blocking import SMALL_BODY_BYTES, Concerns, any_change, require_complete
from gossip.formats.consul import is_ambiguous, value_to_store
from gossip.services import Absent, All, AtVersion, Change, ChangeKind, Condition, Entry, Present
from gossip.services.reads import Listing

RAW: Final = {
    # These headers stop a browser from running a raw value as a page or script of this site.
    "Content-Type": "text/plain; charset=utf-8",
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "sandbox",
}
_KINDS: Final = frozenset({ChangeKind.DATA_SET, ChangeKind.DATA_DELETED})


class KvView(QueryView):
    """Serves one key or, with `?recurse` or `?keys`, all keys that start with the given prefix.

    As in Consul, a missing key results in a 404 with an empty body. So does a listing that matches
    no keys, except for `?keys` without a prefix. While the stored copy of any key is corrupt,
    listings fail with 503, because they might be incomplete.
    """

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
    _version = 0
    _listed = b""

    @property
    def key(self) -> str:
        return cast("str", self.subject)

    @property
    def _wanted_names(self) -> Listing:
        return Listing(self.key, separator=self.request.GET.get("separator", ""))

    async def get(self, request: Request, **path: str) -> HttpResponseBase:
        self.lists_keys = "recurse" in request.GET or "keys" in request.GET
        self.is_one_key = not self.lists_keys
        if self.is_one_key:
            require_right(request, "read", services.checked_key(self.key))
        response = await super().get(request, **path)
        if not rights_of(request).allows("read", self.key):
            response["X-Consul-Results-Filtered-By-ACLs"] = "true"
        if "raw" in request.GET and self.is_one_key and response.status_code == 200:
            for name, value in RAW.items():
                response[name] = value
        return response

    async def put(self, request: Request, **_path: str) -> HttpResponseBase:
        require_right(request, "write", self.key)
        if integer(request, "flags"):
            raise UnsupportedFeature("flags other than 0, or the locks that use them")
        if not hasattr(request, "scope") and _has_unsized_body(request):
            # Under WSGI, Django would treat the body as empty.
            raise UnsupportedFeature("a body without Content-Length under WSGI")
        body = parsers.raw_body(request)
        await throttling.pace_write(len(body))
        try:
            text = body.decode()
        except UnicodeDecodeError:
            raise UnsupportedFeature("values that are not UTF-8") from None
        only_if, entry = _condition(request), None
        if is_ambiguous(text) and not isinstance(only_if, Absent):
            entry = await _current(services.checked_key(self.key))
            if isinstance(only_if, All):
                # The version in `cas` may arrive after this read, with a value of another type.
                only_if = All((*only_if.parts, AtVersion(entry.version) if entry else Absent()))
        value = msgspec.Raw(value_to_store(self.key, text, entry.raw if entry else None))
        return await _written(services.aset(self.key, value, only_if=only_if))

    async def delete(self, request: Request, **_path: str) -> HttpResponseBase:
        if "recurse" in request.GET:
            scopes.require_whole(rights_of(request), "write", self.key)
        require_right(request, "write", self.key)
        only_if = _condition(request)
        if "recurse" in request.GET and only_if is not None:
            raise ParseError("You can't combine `recurse` with `cas`")
        # Fail if the node may be behind, because keys that it lacks could survive the delete.
        require_complete()
        if "recurse" in request.GET:
            # The keys are deleted in batches, and an error describes only the last of them.
            self.inconclusive_errors = (
                services.WriteRefused,
                services.Unavailable,
                services.NoEngine,
            )
            return await _written(services.adelete_prefix(self.key))
        return await _written(services.adelete(services.checked_key(self.key), only_if=only_if))

    def watch(self) -> AbstractAsyncContextManager[services.Watch]:
        if self.lists_keys:
            return services.watch(kinds=_KINDS, prefix=self.key)
        return services.watch(kinds=_KINDS, key=self.key)

    def version(self) -> int:
        return self._version

    def concerns(self) -> Concerns:
        """Return a predicate that is true for changes that could affect the last response.

        A `?keys` response has no values, so overwriting a key that it lists doesn't affect it.
        """
        listed, wanted = self._listed, self._wanted_names

        def concerns(change: Change) -> bool:
            line = _lines([wanted.name_of(change.subject)])
            return change.kind is ChangeKind.DATA_DELETED or b"\n" + line not in listed

        return concerns if listed else any_change

    async def body(self) -> AsyncIterator[bytes]:
        query = self.request.GET
        if self.is_one_key:
            entry = await services.aget(self.key)
            self._version = 0 if entry is None else entry.version
            if entry is not None:
                yield _value(entry) if "raw" in query else msgspec.json.encode([_pair(entry)])
            return
        opening = b"["
        # Keep nothing but the JSON of each chunk of keys: no copy of it, and none of the dicts that
        # it was encoded from. They would stay in memory while we wait for the next chunk, without
        # counting towards the memory limit for responses (`MAX_HELD_BYTES`).
        async for items in self._names() if "keys" in query else self._pairs():
            if items:
                yield opening
                yield items
                opening = b","
        if damaged := (await services.aoverview()).damaged:
            raise services.Unavailable(f"the list may omit damaged keys ({damaged} in all)")
        if opening == b",":
            yield b"]"
        elif "keys" in query and not self.key:
            yield b"[]"

    async def _pairs(self) -> AsyncIterator[bytes]:
        async for step in scopes.slices(rights_of(self.request), prefix=self.key):
            yield _items([_pair(entry) for entry in step])

    async def _names(self) -> AsyncIterator[bytes]:
        """Yield the key names as JSON, without duplicates.

        If the names fit in `SMALL_BODY_BYTES` bytes, also remember them, so that `concerns()` can
        ignore writes to keys that are already listed.
        """
        listed, last = b"\n", None
        wanted = self._wanted_names
        async for step in scopes.slices(rights_of(self.request), **wanted._asdict()):
            found = [wanted.name_of(entry.key) for entry in step]
            names, last = [name for name in dict.fromkeys(found) if name != last], found[-1]
            if len(listed) <= SMALL_BODY_BYTES:
                listed += _lines(names)
            yield _items(names)
        self._listed = listed if len(listed) <= SMALL_BODY_BYTES else b""


def _items(items: Sequence[object]) -> bytes:
    """Return a JSON array without its brackets."""
    return msgspec.json.encode(items)[1:-1]


def _lines(names: list[str]) -> bytes:
    """Encode key names as JSON, one per line. This takes less memory than a Python set."""
    return msgspec.json.Encoder().encode_lines(names)


def _value(entry: Entry) -> bytes:
    """Return a value as Consul's bytes: plain UTF-8 for a string, and JSON for any other type."""
    value = cast("bytes", entry.raw)
    return msgspec.json.decode(value, type=str).encode() if value.startswith(b'"') else value


async def _current(key: str) -> Entry | None:
    """Return a key's entry. Raise if the node can't tell, because a guess could change its type."""
    try:
        return await services.aget(key)
    except services.Unavailable as error:
        # A corrupt key has no type left to keep, and writing it again is how it is repaired.
        if getattr(error, "reason", "") != "damaged":
            raise
        return None


def _pair(entry: Entry) -> dict[str, object]:
    # Consul's `Value` is Base64, which is how msgspec encodes bytes.
    return {
        "LockIndex": 0,
        "Key": entry.key,
        "Flags": 0,
        "Value": _value(entry) or None,
        "CreateIndex": entry.version,
        "ModifyIndex": entry.version,
    }


def _has_unsized_body(request: Request) -> bool:
    """Return True if the request may have a body whose size no `Content-Length` header gives."""
    if "Transfer-Encoding" in request.headers:
        return True
    # HTTP/2 and HTTP/3 need neither header, and nginx's `uwsgi_pass` reports the client's protocol.
    is_framed = request.META.get("SERVER_PROTOCOL", "").startswith(("HTTP/2", "HTTP/3"))
    return is_framed and not request.headers.get("Content-Length")


def _condition(request: Request) -> Condition | None:
    parsers.refuse_conditions(request, "Use `cas` instead")
    if (version := integer(request, "cas")) is None:
        return None
    # Require the key to have a value as well as the right version, because an expired key keeps its
    # version for a while. `cas=0` requires the key to have no value.
    return All((Present(), AtVersion(version))) if version else Absent()


async def _written(write: Awaitable[object]) -> HttpResponseBase:
    """Await a write, and respond with `true`, or with `false` if its `cas` condition failed.

    Deleting a missing key counts as a success, unless `cas` requires the key to exist.
    """
    try:
        await write
    except services.UnknownKey:
        pass
    except services.WriteRefused as refusal:
        if refusal.reason != "condition":
            raise
        return json_text(b"false")
    return json_text(b"true")
