"""TLS contexts: for connections to peers, and for the port of `rungossip`."""

import ssl
from pathlib import Path
from typing import Final

from gossip.core.errors import ConfigurationError

_KEY_FAULTS: Final = {
    "KEY_VALUES_MISMATCH": "the key does not belong to the certificate",
    "NO_CERTIFICATE_ASSIGNED": "the key does not belong to the certificate",
    "EE_KEY_TOO_SMALL": "the key is too short",
}


class PeerTls:
    """The TLS context of all connections to `wss://` and `https://` URLs."""

    def __init__(self, authorities: Path | None = None, certificate: Path | None = None) -> None:
        """Read the files of `GOSSIP_CA_FILE` and `GOSSIP_CLIENT_CERT_FILE`, if they are set.

        Blocks while it reads. Raises `ConfigurationError` if a file cannot be used.
        """
        self._context = None if authorities is None else _context_with_authorities(authorities)
        if certificate is not None:
            _load_client_certificate(certificate, self.context)

    @property
    def context(self) -> ssl.SSLContext:
        """Trusts the authorities of the system and of the file, and presents our certificate."""
        if self._context is None:
            # Created late and once: reading the system's authorities takes tens of milliseconds,
            # and many nodes never need them.
            self._context = ssl.create_default_context()
        return self._context


def server_context(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Read `GOSSIP_TLS_CERT_FILE` and `GOSSIP_TLS_KEY_FILE`. Raises `ConfigurationError`.

    Without `key`, the certificate's file must hold the key too.
    """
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
    return context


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
