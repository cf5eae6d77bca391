"""Tests docs/deployment/certificate.sh with the strict X.509 checks that Python 3.13 enables."""

import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from tests.support import system
from tests.support.child_process import ROOT, run_command
from tests.support.network.ports import free_port
from tests.support.servers.nginx import nginx
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.full

LONG = f"{'a' * 60}.example"


def run(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    system.program("openssl")
    command = ["sh", str(ROOT / "docs" / "deployment" / "certificate.sh"), *arguments]
    return run_command(command, cwd=directory, status=None)


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    for line in "authority", f"server node.example {LONG} 10.0.0.5 ::1", "client node1":
        done = run(directory, *line.split())
        assert done.returncode == 0, done.stderr
    return directory


def strict(purpose: ssl.Purpose, files: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(purpose, cafile=files / "peers-ca.pem")
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_mode = ssl.CERT_REQUIRED
    return context


def handshake(files: Path, name: str) -> None:
    """Let a server and a client verify each other."""
    serving = strict(ssl.Purpose.CLIENT_AUTH, files)
    serving.load_cert_chain(files / "node.example.pem", files / "node.example.key")
    dialing = strict(ssl.Purpose.SERVER_AUTH, files)
    dialing.load_cert_chain(files / "node1.pem")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(up, down, server_side=True)
    client = dialing.wrap_bio(down, up, server_hostname=name)
    for side in client, server:
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    server.do_handshake()


@pytest.mark.parametrize("name", ["node.example", LONG, "10.0.0.5", "::1"])
def test_certificates_pass_strict_mutual_tls_verification(files: Path, name: str) -> None:
    handshake(files, name)


def test_server_certificate_is_invalid_for_other_host_name(files: Path) -> None:
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake(files, "other.example")


def test_nginx_accepts_generated_server_and_client_certificates(files: Path) -> None:
    def with_files(text: str) -> str:
        lines = [line for line in text.splitlines() if "ssl_certificate" not in line]
        own = f"""
            ssl_certificate {files}/node.example.pem;
            ssl_certificate_key {files}/node.example.key;
            ssl_client_certificate {files}/peers-ca.pem;
            ssl_verify_client on;
            ssl_protocols"""
        return "\n".join(lines).replace("ssl_protocols", own)

    dialing = strict(ssl.Purpose.SERVER_AUTH, files)
    dialing.load_cert_chain(files / "node1.pem")
    with (
        nginx([free_port()], with_files) as proxy,
        socket.create_connection(("127.0.0.1", proxy.port), timeout=DEADLINE) as plain,
        dialing.wrap_socket(plain, server_hostname="node.example") as connection,
    ):
        connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        # 404 shows that nginx accepted the client certificate. Otherwise, it would return 400.
        assert connection.recv(1024).startswith(b"HTTP/1.1 404")


def test_private_keys_are_readable_only_by_owner(files: Path) -> None:
    keys = [file for file in files.iterdir() if "PRIVATE KEY" in file.read_text()]
    assert {file.name: file.stat().st_mode & 0o777 for file in keys} == dict.fromkeys(
        ("peers-ca.key", "node.example.key", "node1.pem"), 0o600
    )


@pytest.mark.parametrize(
    "line",
    [
        "",
        "authority",
        "server",
        "server peers-ca",
        "server 1.2.3",
        "client node.example",
        "server node1",
    ],
)
def test_invalid_arguments_fail_without_changing_files(files: Path, line: str) -> None:
    before = {file: file.read_bytes() for file in files.iterdir() if file.suffix != ".srl"}
    assert run(files, *line.split()).returncode != 0
    assert {file: file.read_bytes() for file in files.iterdir() if file.suffix != ".srl"} == before
