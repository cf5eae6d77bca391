"""Tests private certificate authorities, client certificates, reloading and expiry warnings."""

import asyncio
import datetime as dt
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import certifi
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError
from gossip.core.machine.effects import Fetch
from gossip.runtime.interfaces import DialRefused, FetchRefused
from gossip.runtime.problems import process_problems
from gossip.runtime.tasks import cancel
from gossip.transport import tls as tls_module
from gossip.transport.fetcher import HttpFetcher
from gossip.transport.tls import PeerTls, server_tls
from tests.gossip.transport.loopback_links import HERE, linked, node
from tests.support.child_process import run_python
from tests.support.fakes.fake_resolver import leading_to
from tests.support.servers.certificate import certified
from tests.support.servers.raw_http_server import http_peer, sized
from tests.support.waiting import until


def serving(file: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context


@pytest.fixture
def known(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A certificate that the system trusts."""
    (tmp_path / "known").mkdir()
    file = certified("known.example", tmp_path / "known")
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    return file


@pytest.fixture
def own(tmp_path: Path, known: Path) -> Path:
    """A certificate that the system does not trust."""
    (tmp_path / "own").mkdir()
    return certified("own.example", tmp_path / "own")


def revocations() -> str:
    """Return a certificate revocation list, which is PEM too but no certificate."""
    now = dt.datetime.now(dt.UTC)
    builder = x509.CertificateRevocationListBuilder(x509.Name([]), now, now + dt.timedelta(days=1))
    signed = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM).decode()


@asynccontextmanager
async def peer(file: Path) -> AsyncIterator[int]:
    async with node(HERE, ssl=serving(file)) as port:
        yield port


async def test_websocket_trusts_ca_file_and_system_authorities(known: Path, own: Path) -> None:
    tls = PeerTls(own)
    for name, file in (("own.example", own), ("known.example", known)):
        async with peer(file) as port, linked(leading_to(HERE), port, name, tls=tls) as link:
            assert link.dialed == f"wss://{name}:{port}/ws"


async def test_websocket_rejects_private_authority_without_ca_file(own: Path) -> None:
    async with peer(own) as port:
        with pytest.raises(DialRefused, match="its issuer isn't in GOSSIP_CA_FILE"):
            async with linked(leading_to(HERE), port, "own.example", tls=PeerTls()):
                pass


async def test_fetch_trusts_ca_file_and_system_authorities(known: Path, own: Path) -> None:
    fetcher = HttpFetcher(leading_to(HERE), PeerTls(own))
    for name, file in (("own.example", own), ("known.example", known)):
        async with http_peer(sized(b"{}"), tls=serving(file)) as there:
            url = f"https://{name}:{there.port}/"
            assert await fetcher(Fetch(url, loopback_allowed=True, most=100)) == b"{}"


async def test_fetch_rejects_private_authority_without_ca_file(own: Path) -> None:
    async with http_peer(sized(b"{}"), tls=serving(own)) as there:
        url = f"https://own.example:{there.port}/"
        with pytest.raises(FetchRefused, match="its issuer isn't in GOSSIP_CA_FILE"):
            await HttpFetcher(leading_to(HERE))(Fetch(url, loopback_allowed=True, most=100))


async def test_certificate_trusted_by_ca_file_must_match_host_name(own: Path) -> None:
    async with peer(own) as port:
        with pytest.raises(DialRefused, match=r"not valid for 'other\.example'"):
            async with linked(leading_to(HERE), port, "other.example", tls=PeerTls(own)):
                pass


@pytest.mark.parametrize(
    ("content", "fault"),
    [
        (None, "The file can't be read (No such file or directory)"),
        ("", "The file contains no certificate"),
        ("no certificate", "The file contains no certificate"),
        ("{key}", "The file contains no certificate"),
        ("{revocations}", "The file contains no certificate"),
        ("{whole}{damaged}", "A certificate in the file is damaged"),
    ],
)
def test_ca_file_without_valid_certificates_is_rejected(
    tmp_path: Path, own: Path, content: str | None, fault: str
) -> None:
    file = tmp_path / "authorities.pem"
    if content is not None:
        whole = own.read_text()
        parts = {
            "whole": whole,
            "key": whole.partition("-----BEGIN CERTIFICATE")[0],
            "damaged": "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            "revocations": revocations(),
        }
        file.write_text(content.format(**parts))
    with pytest.raises(ConfigurationError) as refused:
        PeerTls(file)
    assert str(refused.value).startswith(f"GOSSIP_CA_FILE={file} can't be used. {fault}. ")


def test_client_certificate_requires_matching_unencrypted_key(
    tmp_path: Path, own: Path, known: Path
) -> None:
    key, mark, certificate = own.read_text().partition("-----BEGIN CERTIFICATE")
    another = known.read_text().partition(mark)[0]
    locked = load_pem_private_key(key.encode(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"a password"),
    )
    file = tmp_path / "node.pem"
    fault = "The file can't be read (No such file or directory)"
    for before in (None, "", another, locked.decode()):
        if before is not None:
            file.write_text(before + mark + certificate)
            fault = "The file must contain a certificate and its key, without a password"
        with pytest.raises(ConfigurationError) as refused:
            PeerTls(certificate=file)
        assert str(refused.value).startswith(
            f"GOSSIP_CLIENT_CERT_FILE={file} can't be used. {fault}. "
        )


# Renewal and expiry

DAY = 24


@asynccontextmanager
async def following(tls: PeerTls) -> AsyncIterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tls_module, "POLL_INTERVAL", 0.01)
        task = asyncio.create_task(tls.follow())
        try:
            yield
        finally:
            await cancel(task)


@pytest.mark.parametrize("renewed", ["authority", "client"])
async def test_new_connections_use_renewed_certificate_files(
    tmp_path: Path, own: Path, renewed: str
) -> None:
    client = certified("client", tmp_path)
    tls = PeerTls(own, client)
    before = tls.context
    async with following(tls):
        certified(*(("client", tmp_path) if renewed == "client" else ("own.example", own.parent)))
        await until(lambda: tls.context is not before)
    strict = serving(own)
    strict.load_verify_locations(client)
    strict.verify_mode = ssl.CERT_REQUIRED
    async with (
        node(HERE, ssl=strict) as port,
        linked(leading_to(HERE), port, "own.example", tls=tls) as link,
    ):
        assert link.tls


@pytest.mark.parametrize(
    ("age", "left", "verb"),
    [
        (80 * DAY, 10 * DAY, ""),
        (82 * DAY, 8 * DAY, "expires"),
        (16, 8, ""),
        (22, 2, "expires"),
        (3650 * DAY, 31 * DAY, ""),
        (3650 * DAY, 29 * DAY, "expires"),
        (2, -1, "expired"),
    ],
)
def test_certificate_expiry_warning_period_depends_on_certificate_lifetime(
    tmp_path: Path, age: int, left: int, verb: str
) -> None:
    """The warning appears in the last tenth of the lifetime, but at most 30 days before expiry."""
    file = certified("localhost", tmp_path, age=age, left=left)
    found = [problem.partition(" on 20")[0] for problem in server_tls(file, None).problems()]
    assert found == ([f"certificate: GOSSIP_TLS_CERT_FILE={file}: it {verb}"] if verb else [])


async def health_problems(tls: PeerTls) -> tuple[str, ...]:
    async with following(tls):
        # The task registers with the health check as soon as it runs.
        await asyncio.sleep(0)
        return process_problems()


def year_old_authority(hours_left: int) -> bytes:
    now, key = dt.datetime.now(dt.UTC), ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=authority")
    times = ((now + dt.timedelta(hours=at)).replace(tzinfo=None) for at in (-365 * DAY, hours_left))
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *times)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.mark.parametrize(
    ("hours_left", "warning"),
    [
        ([300 * DAY], None),
        ([10 * DAY], "expires"),
        ([-DAY], "expired"),
        ([10 * DAY, 300 * DAY], None),
        ([300 * DAY, -DAY], None),
        ([-DAY, 10 * DAY], "expires"),
    ],
)
async def test_ca_file_expiry_is_reported_unless_file_has_a_newer_authority(
    tmp_path: Path, hours_left: list[int], warning: str | None
) -> None:
    bundle = tmp_path / "authorities.pem"
    bundle.write_bytes(b"".join(map(year_old_authority, hours_left)))
    found = [problem.partition(" on 20")[0] for problem in await health_problems(PeerTls(bundle))]
    expected = f"certificate: the certificate authority in GOSSIP_CA_FILE {warning}"
    assert found == ([expected] if warning else [])


async def test_public_ca_bundle_loads_without_warnings() -> None:
    with capture_logs() as logs:
        assert await health_problems(PeerTls(Path(certifi.where()))) == ()
    assert logs == []


def chain(folder: Path, own: tuple[int, int], issuer: tuple[int, int], order: int = 1) -> Path:
    """Write a PEM file with a key, its certificate and the issuer's certificate.

    `own` and `issuer` give each certificate's age and remaining lifetime in hours. Pass `order=-1`
    to put the issuer's certificate first.
    """
    now, texts = dt.datetime.now(dt.UTC), []
    signer, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    authority, name = map(x509.Name.from_rfc4514_string, ("CN=issuer", "CN=localhost"))
    for subject, its_key, (age, left) in (name, key, own), (authority, signer, issuer):
        times = ((now + dt.timedelta(hours=at)).replace(tzinfo=None) for at in (-age, left))
        made = x509.CertificateBuilder(authority, subject, its_key.public_key(), 1, *times)
        texts.append(made.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    form = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    private = key.private_bytes(serialization.Encoding.PEM, *form)
    (file := folder / "chain.pem").write_bytes(private + b"".join(texts[::order]))
    return file


VALID = (DAY, 90 * DAY)
INVALID = {
    "it expired": ((90 * DAY, -DAY), VALID),
    "it is not valid before": ((-DAY, 90 * DAY), VALID),
    "an issuer in it expired": (VALID, (90 * DAY, -DAY)),
}


@pytest.mark.parametrize("fault", INVALID)
async def test_invalid_certificate_chain_is_reported_and_does_not_replace_valid_chain(
    tmp_path: Path, fault: str
) -> None:
    tls = PeerTls(certificate=chain(tmp_path, *INVALID[fault]))
    async with following(tls):
        await until(lambda: fault in str(process_problems()))
        chain(tmp_path, VALID, VALID)
        await until(lambda: not process_problems())
        good = tls.context
        chain(tmp_path, *INVALID[fault])
        await until(lambda: fault in str(process_problems()))
        assert tls.context is good


def test_misordered_certificate_chain_error_mentions_wrong_order(tmp_path: Path) -> None:
    file = chain(tmp_path, VALID, VALID, order=-1)
    for load in (lambda: server_tls(file, file)), (lambda: PeerTls(certificate=file)):
        with pytest.raises(ConfigurationError, match=r"CERT_FILE=.*in the wrong order"):
            load()


@pytest.mark.slow
async def test_expiring_certificate_is_logged_once_and_reported_until_renewed(
    tmp_path: Path,
) -> None:
    tls = PeerTls(certificate=certified("client", tmp_path, age=100))
    with capture_logs() as logs:
        async with following(tls):
            # The health report changes before the log line is written, so wait for both.
            await until(lambda: len(logs) == 1 and process_problems())
            certified("client", tmp_path)
            await until(lambda: len(logs) == 2 and not process_problems())
            certified("client", tmp_path, age=100)
            await until(lambda: len(logs) == 4 and process_problems())
    events = [each["event"] for each in logs]
    assert events == ["tls_problem", "tls_reloaded", "tls_reloaded", "tls_problem"]
    assert process_problems() == ()


def test_certificate_that_only_openssl_can_parse_is_used_with_warning(own: Path) -> None:
    own.write_text(own.read_text().replace(" CERTIFICATE-", " TRUSTED CERTIFICATE-"))
    with capture_logs() as logs:
        assert server_tls(own, None).problems() == ()
    [detail] = [each["detail"] for each in logs]
    assert detail.startswith(f"Can't read the expiry date of the certificate in {own}, ")


@pytest.mark.slow
def test_node_without_certificate_does_not_load_x509() -> None:
    """A `NamedTuple` evaluates its annotations, which would resolve the lazy import."""
    code = (
        "import os; os.environ['DJANGO_SETTINGS_MODULE'] = 'gossipnode.settings'\n"
        "import sys, gossipnode.asgi, gossip.host.builder, gossip.transport.tls\n"
        "print('cryptography.x509' in sys.modules)"
    )
    assert run_python("-c", code).stdout == "False\n"


def test_missing_key_file_error_includes_setting(tmp_path):
    certificate = certified("node.example", tmp_path)
    with pytest.raises(ConfigurationError, match=r"GOSSIP_TLS_KEY_FILE.*missing\.key"):
        server_tls(certificate, tmp_path / "missing.key")
