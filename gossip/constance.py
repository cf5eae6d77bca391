"""A backend for django-constance: `CONSTANCE_BACKEND = "gossip.constance.GossipBackend"`.

Only constance imports this module. Each setting is stored under the cache key `constance/<NAME>`.
A value is stored as plain JSON if that preserves the value and its type. Other values, such as a
`Decimal`, are stored as strings in constance's own encoding. 0.13.0 stores every value in that
encoding, so reads accept both forms.
"""

import json
from collections.abc import Hashable, Iterable, Mapping
from contextvars import ContextVar
from copy import deepcopy
from typing import Any, Final

from asgiref.sync import sync_to_async
from constance import codecs, config, signals
from constance.backends import Backend
from django.conf import settings
from django.core.cache import BaseCache, caches
from django.db import OperationalError
from django.utils.functional import Promise

from gossip import services
from gossip.cache import GossipCache
from gossip.cache.encoding import CONSTANCE_PREFIX, encode
from gossip.logs.logger import get_logger
from gossip.services.validation import checked_iterable
from gossip.utils.process_detection import command_is_loading, site_is_preparing

_ALIAS: Final = "gossip"
_ENCODED: Final = '{"__type__"'
"""The prefix that identifies a string as the output of constance's `codecs.dumps`."""

_read_as_none = ContextVar[str | None]("read_as_none", default=None)
"""The setting for which `get()` has just returned None, until the `set()` that follows.

If a setting's default is None, constance writes that default after every read that finds no value.
Only the preceding `get()` distinguishes that write from an assignment by the site.
"""
_log = get_logger()


class NoEngineWhilePreparing(services.NoEngine, OperationalError):
    """The `NoEngine` error for a read during Django's setup, an import or a migration.

    It is also an `OperationalError`, because sites often catch that around such early reads, in
    case constance's table doesn't exist yet.
    """


class UnavailableWhilePreparing(services.Unavailable, OperationalError):
    """The `Unavailable` error for a read during Django's setup, an import or a migration.

    It is also an `OperationalError`, because sites often catch that around such early reads.
    Other reads raise a plain `Unavailable` instead, so that a site's `except OperationalError`
    doesn't silently fall back to a default in a request or a task.
    """


class GossipBackend(Backend):  # type: ignore[misc]  # constance has no types
    """Stores constance's settings in the cluster.

    Errors from `gossip.services` reach the caller, with one exception. While a management command
    is loading, a read returns the setting's default if the node is unavailable.

    `docs/django/constance.md` lists the differences from constance's database backend.
    """

    def __init__(self) -> None:
        self._logged: dict[str, object] = {}
        """The last undecodable value of each setting, kept so that it is logged only once."""

    def mget(self, keys: Iterable[str]) -> dict[str, Any]:
        """Return the values of these settings.

        A setting whose value is missing, null or invalid is omitted, and constance then uses its
        default. If that default is mutable, the result contains a copy of it instead. Otherwise,
        one request could modify the object in `CONSTANCE_CONFIG` that later requests receive.
        """
        names = {CONSTANCE_PREFIX + key: key for key in checked_iterable(keys)}
        stored = _read(names)
        values = {}
        for name, key in names.items():
            if (value := self._decoded(key, stored.get(name))) is not None:
                values[key] = value
            elif _is_mutable(default := _default(key)):
                values[key] = deepcopy(default)
        return values

    def get(self, key: str) -> Any:
        """Return the value of a setting, or its default."""
        # Return the default for a missing key. If we returned None, constance would write the
        # default, and could overwrite a value that hasn't been replicated to this node yet.
        value = self._value(key)
        _read_as_none.set(key if value is None else None)
        return value

    def set(self, key: str, value: Any) -> None:
        """Write the value of a setting, and send `config_updated` in this process.

        Raises:
            EntryFault: The value is too large, or constance wouldn't be able to decode it.
            TypeError: Constance can't encode the value's type.
        """
        if value is None and _read_as_none.get() == key:
            _read_as_none.set(None)
            return
        old, name = self._value(key), CONSTANCE_PREFIX + key
        if old is None and value is None:
            # Store a tombstone, because a value may still be on its way from another node.
            _cache().delete(name)
            return
        try:
            _cache().set(name, _to_store(key, value), None)
        except services.EntryFault as fault:
            if fault.reason != "value-size":
                raise
            # Name the setting, because constance's admin saves all settings in one request.
            raise services.EntryFault(
                fault.reason,
                f"The value for {name} wasn't saved, because it is larger than"
                f" {services.LIMITS.value // 1024} KiB when encoded. Shorten it, or store it in a"
                " file or a model instead.",
            ) from None
        signals.config_updated.send(config, key=key, old_value=old, new_value=value)

    async def amget(self, keys: Iterable[str]) -> dict[str, Any]:
        return await sync_to_async(self.mget)(keys)

    async def aget(self, key: str) -> Any:
        return await sync_to_async(self.get)(key)

    async def aset(self, key: str, value: Any) -> None:
        await sync_to_async(self.set)(key, value)

    def _value(self, key: str) -> Any:
        return self.mget([key]).get(key, _default(key))

    def _decoded(self, key: str, data: Any) -> Any:
        """Convert a stored value to the setting's Python value. Returns None if it is invalid."""
        if not _needs_decoding(key, data):
            return _plain_value(key, data)
        try:
            # Use constance's undocumented `codecs`, so that values are encoded as in its backends.
            return codecs.loads(data)
        except Exception as error:  # noqa: BLE001  # the site's own decoders may raise anything
            if self._logged.get(key) != data:
                self._logged[key] = data
                detail = (
                    f"The stored value can't be decoded ({error!r:.200}), so the setting uses its"
                    " default. Save the setting again, or delete the key."
                )
                _log.error("constance_undecodable", key=CONSTANCE_PREFIX + key, detail=detail)
            return None


def _read(names: Mapping[str, str]) -> dict[str, Any]:
    """Return the stored data by cache key. `names` maps each cache key to its setting's name."""
    try:
        return _cache().get_many(names)
    except (services.NoEngine, services.Unavailable) as error:
        # Use the defaults while a management command is loading. Otherwise, a read at import time
        # would break the very commands that start the node.
        loading = command_is_loading()
        if not (loading or site_is_preparing()):
            raise
        _log.warning("constance_default", keys=",".join(names.values()), detail=str(error))
        if loading:
            return {}
        raise _for_the_sites_guard(error) from error


def _needs_decoding(key: str, data: object) -> bool:
    # Use a plain string unchanged only if the setting's default is a string or None. Otherwise,
    # parse it as JSON, because the string "false" is truthy and would switch a flag on.
    return isinstance(data, str) and (
        data.startswith(_ENCODED) or not isinstance(_default(key), str | Promise | None)
    )


def _plain_value(key: str, data: Any) -> Any:
    # A node stores 2.0 as 2, so restore the type if the setting's default is a float.
    return float(data) if type(data) is int and type(_default(key)) is float else data


def _to_store(key: str, value: object) -> Any:
    """Return the data to store for a setting, which is plain JSON if possible."""
    text = _encoded(CONSTANCE_PREFIX + key, value)
    # Start from the value that constance would read back, in which a tuple has become a list and a
    # `TextChoices` member has become a string.
    wanted = codecs.loads(text)
    try:
        data = json.loads(encode(wanted))
    except TypeError, services.EntryFault:
        return text
    # Compare with `repr()`, because `==` doesn't distinguish `[1.0]` from `[1]`.
    is_preserved = not _needs_decoding(key, data) and repr(_plain_value(key, data)) == repr(wanted)
    return wanted if is_preserved else text


def _encoded(name: str, value: object) -> str:
    """Return a value in constance's encoding, or raise `EntryFault` if it can't be read back."""
    # Store a tuple as a list. constance encodes a tuple without the `_ENCODED` prefix, by which
    # reads recognize an encoded value. A tuple would be read back as a list anyway.
    plain = list(value) if isinstance(value, tuple) else value
    plain = dict(plain) if isinstance(plain, frozendict) else plain
    # Don't escape non-ASCII characters, because each escape uses seven bytes of the size limit.
    # Lone surrogates are the exception, since UTF-8 can't encode them. Python's escape for a
    # surrogate is also valid in JSON.
    text: str = codecs.dumps(plain, ensure_ascii=False).encode(errors="backslashreplace").decode()
    # constance encodes some values that it can't decode. Storing one would silently reset the
    # setting to its default.
    try:
        codecs.loads(text)
    except (ValueError, OverflowError) as error:
        raise services.EntryFault(
            "value-json",
            f"The value for {name} wasn't saved, because constance wouldn't be able to read it"
            f" back: {error!r:.200}. If it contains a dictionary with the key '__type__' or"
            " '__value__', rename that key.",
        ) from error
    return text


def _for_the_sites_guard(error: services.GossipError) -> OperationalError:
    missing = isinstance(error, services.NoEngine)
    guarded = NoEngineWhilePreparing() if missing else UnavailableWhilePreparing()
    guarded.args = error.args
    return guarded


def _default(key: str) -> Any:
    """Return a setting's default, or None if the site doesn't define the setting."""
    defined = settings.CONSTANCE_CONFIG  # type: ignore[misc]  # a setting of the site
    return defined[key][0] if key in defined else None


def _is_mutable(default: object) -> bool:
    # By convention, mutable types aren't hashable. A tuple can contain mutable items.
    return isinstance(default, tuple) or not isinstance(default, Hashable)


def _cache() -> BaseCache:
    """Return the site's "gossip" cache, so that its options apply, or else a default one."""
    return caches[_ALIAS] if _ALIAS in settings.CACHES else GossipCache("", {})
