"""TLS contexts: for connections to peers, and for the port of `rungossip`.

Both follow their files, so that a renewed certificate needs no restart.
"""

import asyncio
import ssl
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from functools import cached_property, partial
from pathlib import Path
from typing import Final, NamedTuple

from cryptography import x509

from gossip.conf.followed_files import POLL_INTERVAL, WatchedFiles
from gossip.core.errors import ConfigurationError
from gossip.core.health import Problem
from gossip.runtime.config_reload import register_problems, unregister_problems
from gossip.runtime.tasks import in_thread
from gossip.utils.log import get_logger

WARN_SHARE: Final = 0.1
"""The last part of a certificate's lifetime, in which health warns. Tools renew when a third is
left, so a fixed time would warn of every short-lived certificate."""
WARN_BEFORE: Final = timedelta(days=30)
"""The longest time for which health warns before a certificate expires."""

_KEY_FAULTS: Final = {
    "KEY_VALUES_MISMATCH": "the key does not belong to the certificate",
    "NO_CERTIFICATE_ASSIGNED": "the key does not belong to the certificate",
    "EE_KEY_TOO_SMALL": "the key is too short",
}


_log = get_logger()


class _Loaded(NamedTuple):
    """A context, and the certificate that it presents, if any."""

    context: ssl.SSLContext
    certificate: x509.Certificate | None


class FollowedTls:
    """A context that is replaced when its files change. Open connections keep the old one."""

    def __init__(
        self, name: str, paths: Iterable[Path | None], load: Callable[[], _Loaded]
    ) -> None:
        """`name`: the variable and the file of our certificate. Raises `ConfigurationError`."""
        self._name = name
        self._files = WatchedFiles([path for path in paths if path], load)

    @property
    def context(self) -> ssl.SSLContext:
        """The context for a new connection."""
        return self._files.content.context

    def problems(self) -> tuple[str, ...]:
        """Return why changed files are not used, and whether the certificate expires soon."""
        found = self._files.problem, self._expiry_warning()
        return tuple(Problem.CERTIFICATE.reason(problem) for problem in found if problem)

    async def follow(self) -> None:
        """Poll the files, and report problems to health and the log, until cancelled."""
        register_problems(self.problems)
        logged: set[str] = set()
        try:
            while True:
                if await in_thread(self._files.poll):
                    _log.info("tls_reloaded")
                problems = set(self.problems())
                for problem in sorted(problems - logged):
                    _log.warning("tls_problem", detail=problem)
                logged = problems
                await asyncio.sleep(POLL_INTERVAL)
        finally:
            unregister_problems(self.problems)

    def _expiry_warning(self) -> str:
        if (certificate := self._files.content.certificate) is None:
            return ""
        start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        left = end - datetime.now(UTC)
        if left > min((end - start) * WARN_SHARE, WARN_BEFORE):
            return ""
        verb = "expires" if left > timedelta() else "expired"
        return f"{self._name}: it {verb} on {end:%Y-%m-%d at %H:%M} UTC; renew it"


class PeerTls:
    """The TLS context of all connections to `wss://` and `https://` URLs."""

    def __init__(self, authorities: Path | None = None, certificate: Path | None = None) -> None:
        """Read the files of `GOSSIP_CA_FILE` and `GOSSIP_CLIENT_CERT_FILE`, if they are set.

        Blocks while it reads. Raises `ConfigurationError` if a file cannot be used.
        """
        self._followed = None
        if authorities or certificate:
            load = partial(_load_for_peers, authorities, certificate)
            name = f"GOSSIP_CLIENT_CERT_FILE={certificate}"
            self._followed = FollowedTls(name, (authorities, certificate), load)

    @property
    def context(self) -> ssl.SSLContext:
        """Trusts the authorities of the system and of the file, and presents our certificate."""
        return self._system_context if self._followed is None else self._followed.context

    @cached_property
    def _system_context(self) -> ssl.SSLContext:
        # Created late and once: reading the system's authorities takes tens of milliseconds, and
        # many nodes never need them.
        return ssl.create_default_context()

    async def follow(self) -> None:
        """See `FollowedTls.follow`. Returns at once if there are no files."""
        if self._followed is not None:
            await self._followed.follow()


def server_tls(certificate: Path, key: Path | None) -> FollowedTls:
    """Read `GOSSIP_TLS_CERT_FILE` and `GOSSIP_TLS_KEY_FILE`. Raises `ConfigurationError`.

    Without `key`, the certificate's file must hold the key too.
    """
    load = partial(_load_for_server, certificate, key)
    return FollowedTls(f"GOSSIP_TLS_CERT_FILE={certificate}", (certificate, key), load)


def _load_for_server(certificate: Path, key: Path | None) -> _Loaded:
    certificate_name = f"GOSSIP_TLS_CERT_FILE={certificate}"
    key_name = f"GOSSIP_TLS_KEY_FILE={key}" if key else certificate_name
    # `load_cert_chain` does not say which file is at fault, so read the certificate first.
    _read_certificates(certificate, certificate_name)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(certificate, key, password="")
    except ssl.SSLError as error:
        fault = _KEY_FAULTS.get(error.reason, "there is no key without a password (PEM) in it")
        raise ConfigurationError(f"{key_name}: {fault}") from None
    except OSError as error:
        raise ConfigurationError(f"{key_name}: it cannot be read ({error.strerror})") from None
    return _Loaded(context, _own_certificate(certificate))


def _load_for_peers(authorities: Path | None, certificate: Path | None) -> _Loaded:
    context = (
        _context_with_authorities(authorities) if authorities else ssl.create_default_context()
    )
    if certificate is None:
        return _Loaded(context, None)
    _load_client_certificate(certificate, context)
    return _Loaded(context, _own_certificate(certificate))


def _own_certificate(file: Path) -> x509.Certificate | None:
    """Return the first certificate of a file that OpenSSL has accepted. Its chain follows."""
    try:
        return x509.load_pem_x509_certificate(file.read_bytes())
    except (OSError, ValueError, x509.InvalidVersion):
        # OpenSSL reads more forms than `cryptography` does, and we serve them all the same.
        _log.warning("tls_problem", detail=f"{file}: cannot tell when its certificate expires")
        return None


def _context_with_authorities(authorities: Path) -> ssl.SSLContext:
    context = _read_certificates(authorities, f"GOSSIP_CA_FILE={authorities}")
    # A context that is created with a file does not load the system's authorities.
    context.load_default_certs()
    return context


def _read_certificates(file: Path, name: str) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=file)
    except ssl.SSLError as error:
        if error.reason != "NO_CERTIFICATE_OR_CRL_FOUND":
            raise ConfigurationError(f"{name}: a certificate in it is damaged") from None
        raise ConfigurationError(f"{name}: there is no certificate (PEM) in it") from None
    except OSError as error:
        raise ConfigurationError(f"{name}: it cannot be read ({error.strerror})") from None
    if not context.cert_store_stats()["x509"]:
        # The file has only revocation lists.
        raise ConfigurationError(f"{name}: there is no certificate (PEM) in it")
    return context


def _load_client_certificate(certificate: Path, context: ssl.SSLContext) -> None:
    name = f"GOSSIP_CLIENT_CERT_FILE={certificate}"
    try:
        # If no password is given, OpenSSL asks for one at the terminal.
        context.load_cert_chain(certificate, password="")
    except ssl.SSLError:
        raise ConfigurationError(
            f"{name}: it must hold a certificate and its key, without a password (PEM)"
        ) from None
    except OSError as error:
        raise ConfigurationError(f"{name}: it cannot be read ({error.strerror})") from None
