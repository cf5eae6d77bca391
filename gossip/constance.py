"""A backend for django-constance: `CONSTANCE_BACKEND = "gossip.constance.GossipBackend"`.

Only constance imports this module. A value has the key `constance/<NAME>`. The backend writes a
text in constance's own encoding, which keeps types such as `Decimal`, and reads plain JSON too.
"""

from collections.abc import Iterable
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
from gossip.utils.circumstances import command_is_loading, site_is_preparing
from gossip.utils.log import get_logger

PREFIX: Final = "constance/"
_ALIAS: Final = "gossip"
_ENCODED: Final = '{"__type__"'
"""How each text of `codecs.dumps` begins."""

_log = get_logger()


class NoEngineWhilePreparing(services.NoEngine, OperationalError):
    """`NoEngine` for a read during a site's imports or migrations.

    It is also an `OperationalError`, which sites catch there in case a table is missing.
    """


class UnavailableWhilePreparing(services.Unavailable, OperationalError):
    """`Unavailable` for a read during a site's imports or migrations.

    Requests and tasks get neither of these two errors: a site's `except OperationalError` would
    silently give them a default.
    """


class GossipBackend(Backend):  # type: ignore[misc]  # constance has no types
    """Keeps the values of constance in the replicated state. Raises the errors of the services."""

    def __init__(self) -> None:
        self._logged: dict[str, object] = {}
        """The last undecodable value of each setting, so that not every request logs it again."""

    def mget(self, keys: Iterable[str]) -> dict[str, Any]:
        """Return the values of those settings that have one."""
        names = {PREFIX + key: key for key in keys}
        try:
            found = _cache().get_many(names)
        except (services.NoEngine, services.Unavailable) as error:
            # Otherwise a read at import would stop the very commands that bring the node up.
            loading = command_is_loading()
            if not (loading or site_is_preparing()):
                raise
            _log.warning("constance_default", keys=",".join(names.values()), detail=str(error))
            if loading:
                return {}
            raise _for_the_sites_guard(error) from error
        values = {names[name]: self._decoded(names[name], data) for name, data in found.items()}
        return {key: value for key, value in values.items() if value is not None}

    def get(self, key: str) -> Any:
        """Return the value of a setting, or its default."""
        # Never report a miss: constance would write the default over a value not yet replicated.
        return self.mget([key]).get(key, _default(key))

    def set(self, key: str, value: Any) -> None:
        """Write the value of a setting, and send `config_updated` in this process."""
        old = self.get(key)
        # constance writes a default of None at every read.
        if old is None and value is None:
            return
        # A tuple is read back as a list anyway, and only a list is encoded with `_ENCODED`.
        text = codecs.dumps(list(value) if isinstance(value, tuple) else value)
        _cache().set(PREFIX + key, text, None)
        signals.config_updated.send(config, key=key, old_value=old, new_value=value)

    async def amget(self, keys: Iterable[str]) -> dict[str, Any]:
        return await sync_to_async(self.mget)(keys)

    async def aget(self, key: str) -> Any:
        return await sync_to_async(self.get)(key)

    async def aset(self, key: str, value: Any) -> None:
        await sync_to_async(self.set)(key, value)

    def _decoded(self, key: str, data: Any) -> Any:
        """Return the value that this JSON stands for; None if it cannot be decoded."""
        if not isinstance(data, str):
            return data
        # Only text settings accept a plain string. For the others, parse it as JSON: the string
        # "false" would switch a flag on.
        if isinstance(_default(key), str | Promise | None) and not data.startswith(_ENCODED):
            return data
        try:
            return codecs.loads(data)
        except Exception as error:  # noqa: BLE001  # the site's own decoders may raise anything
            if self._logged.get(key) != data:
                self._logged[key] = data
                detail = f"the setting has its default: {error!r:.200}"
                _log.error("constance_undecodable", key=PREFIX + key, detail=detail)
            return None


def _for_the_sites_guard(error: services.GossipError) -> OperationalError:
    missing = isinstance(error, services.NoEngine)
    guarded = NoEngineWhilePreparing() if missing else UnavailableWhilePreparing()
    guarded.args = error.args
    return guarded


def _default(key: str) -> Any:
    return settings.CONSTANCE_CONFIG[key][0]  # type: ignore[misc]  # a setting of the site


def _cache() -> BaseCache:
    """Return the site's cache "gossip" if there is one, so that its key and copy options apply."""
    return caches[_ALIAS] if _ALIAS in settings.CACHES else GossipCache("", {})
