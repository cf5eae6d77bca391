"""Runs dials: each gets exactly one answer."""

from collections.abc import Callable

from gossip.core.effects import Dial
from gossip.core.events import DialFailed
from gossip.runtime.ports import Dialer, DialRefused, Hub, OpenLink, Wire
from gossip.utils.log import get_logger

_log = get_logger()


class DialRunner:
    """Carries out `Dial` effects through the injected dialer."""

    def __init__(self, dialer: Dialer, hub: Hub, failed: Callable[[DialFailed], None]) -> None:
        self._dialer = dialer
        self._hub = hub
        self._failed = failed

    async def run(self, dial: Dial) -> None:
        """Dial, and return when the connection closes.

        If none opened, the answer is `DialFailed`, whatever went wrong.
        """
        attempt = _Attempt(self._hub)
        refused, detail = False, ""
        try:
            await self._dialer(dial, attempt)
        except DialRefused as error:
            refused, detail = error.refused, str(error)
            _log.debug("dial_failed", url=dial.url, detail=str(error))
        except Exception:  # noqa: BLE001  # a bug in one dial must not end the others
            _log.exception("dialer_failed", url=dial.url)
        finally:
            if attempt.link is not None:
                attempt.link.closed(None)
        if attempt.link is None:
            self._failed(DialFailed(dial.url, refused, detail))


class _Attempt:
    """The hub for one dial. `link` is set once the connection opened."""

    def __init__(self, hub: Hub) -> None:
        self._hub = hub
        self.link: OpenLink | None = None

    def opened(
        self,
        wire: Wire,
        *,
        dialed: str | None = None,
        remote_is_loopback: bool = False,
        tls: bool = False,
    ) -> OpenLink:
        self.link = self._hub.opened(
            wire, dialed=dialed, remote_is_loopback=remote_is_loopback, tls=tls
        )
        return self.link
