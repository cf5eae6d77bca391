"""Authentication for the admin: the first superuser, a rate limit on logins, and CSRF failures."""

import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Any, Final

from django.http import HttpRequest, HttpResponseForbidden
from django.middleware.csrf import REASON_NO_CSRF_COOKIE
from django.template import TemplateDoesNotExist
from django.template.loader import render_to_string

from gossip.utils.log import get_logger

ATTEMPTS: Final = 10
"""Failed logins of one address in `WINDOW`. An estimate: people need fewer, attackers many more."""
PROXY_ATTEMPTS: Final = 100
"""The same for all clients of one proxy, which may let a client forge its address."""
WINDOW: Final = 300.0
"""Seconds."""
ADDRESSES: Final = 10_000
"""Addresses remembered; a new one replaces the one whose last failure is the oldest."""
NO_COOKIE = (
    "The browser sent no cookie. Where PUBLIC_URL begins with https://, cookies travel over TLS"
    " alone: open the page below PUBLIC_URL."
)

_log = get_logger()


def make_first_user(name: str, password: str, email: str) -> None:
    """Create this superuser unless the name exists; never change a password.

    Blocks for a third of a second if it creates one: password hashes are slow on purpose.
    """
    from django.contrib.auth import get_user_model
    from django.db import connection

    model = get_user_model()
    users = model._default_manager  # noqa: SLF001  (documented)
    fields = {field.name for field in model._meta.get_fields()}  # noqa: SLF001  (documented)
    field = "username" if "username" in fields else model.USERNAME_FIELD
    # As Django stores it: Unicode has two ways to write an accented letter.
    named: dict[str, Any] = {field: model.normalize_username(name)}
    address = {"email": email} if "email" in fields else {}
    try:
        if users.filter(**named).exists():
            return
        users.create_superuser(**address | named, password=password)
    except (TypeError, ValueError) as error:
        # The project's users need other fields than the variables give.
        _log.warning("administrator_not_made", detail=f"{error}: run `manage.py createsuperuser`")
        return
    finally:
        connection.close()
    _log.info("administrator_made", name=name)


class FailedLogins:
    """Counts failed logins by address, in this process, safely from any thread."""

    def __init__(
        self, clock: Callable[[], float] = time.monotonic, attempts: int = ATTEMPTS
    ) -> None:
        self._clock = clock
        self._attempts = attempts
        self._lock = threading.Lock()
        self._failed: OrderedDict[str, deque[float]] = OrderedDict()

    def wait(self, address: str) -> float:
        """Return the seconds until this address may try again; 0 if it may now."""
        with self._lock:
            times = self._failed.get(_network(address))
            if times is None or len(times) < self._attempts:
                return 0.0
            return max(0.0, times[0] + WINDOW - self._clock())

    def failed(self, address: str) -> None:
        """Record a failed login of this address."""
        network = _network(address)
        with self._lock:
            times = self._failed.setdefault(network, deque(maxlen=self._attempts))
            self._failed.move_to_end(network)
            times.append(self._clock())
            while len(self._failed) > ADDRESSES:
                self._failed.popitem(last=False)


def _network(address: str) -> str:
    """Return an IPv4 address as it is, and for IPv6 the /64 network, which one subscriber has."""
    try:
        parsed = ip_address(address)
    except ValueError:
        return address
    return address if parsed.version == 4 else str(ip_network((address, 64), strict=False))


def form_refused(request: HttpRequest, reason: str = "") -> HttpResponseForbidden:
    """Django's `CSRF_FAILURE_VIEW`."""
    with suppress(TemplateDoesNotExist):
        return HttpResponseForbidden(render_to_string("403_csrf.html", request=request))
    text = NO_COOKIE if reason == REASON_NO_CSRF_COOKIE else reason
    origin = request.headers.get("Origin")
    if origin not in {None, f"{request.scheme}://{request.get_host()}"}:
        text = (
            f"The form came from {origin}, and reached this node as {request.get_host()}. A proxy"
            " has to pass `Host` on as it is, or PUBLIC_URL to name the origin of the form."
        )
    return HttpResponseForbidden(
        f"The CSRF check failed. {text}\n", content_type="text/plain; charset=utf-8"
    )
