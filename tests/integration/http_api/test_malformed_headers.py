"""Generated requests with malformed headers must not cause a 500 response or a traceback."""

import random
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess

SEED = 1
TOKEN = "a-token-of-enough-length"
CSRF = "a" * 32

HEADERS = {
    "Accept": ["text/event-stream", "text/html;q=0.9, */*;q=0.1"],
    "Accept-Encoding": ["gzip, br;q=0.5"],
    "Accept-Language": ["de-CH, en;q=0.5"],
    "Access-Control-Request-Method": ["PUT"],
    "Authorization": [f"Bearer {TOKEN}", "Basic dXNlcjpwYXNz"],
    "Connection": ["keep-alive, Upgrade"],
    "Content-Encoding": ["identity"],
    "Content-Length": ["1", "0"],
    "Content-Type": [
        "application/json; charset=utf-8",
        "application/json; charset*=utf-8''utf-8",
        'application/x-www-form-urlencoded; charset="utf-8"',
        "multipart/form-data; boundary=b; charset=utf-8",
        "text/plain; name*0*=utf-8'en'a%20; name*1=b",
    ],
    "Cookie": [f'csrftoken={CSRF}; sessionid={CSRF}; messages="a:b:c"; django_language=de'],
    "Expect": ["100-continue"],
    "Forwarded": ["for=127.0.0.1;proto=https"],
    "Host": ["localhost:80", "[::1]:80", "127.0.0.1"],
    "If-Match": ['"5-0123abcd"', "*"],
    "If-Modified-Since": ["Sat, 01 Jan 2000 00:00:00 GMT"],
    "If-None-Match": ['W/"5-0123abcd-gzip"', "*"],
    "If-Range": ["Sat, 01 Jan 2000 00:00:00 GMT"],
    "If-Unmodified-Since": ["Sat, 01 Jan 2000 00:00:00 GMT"],
    "Last-Event-ID": ["0123abcd-5"],
    "Origin": ["http://localhost:80", "https://app.example"],
    "Range": ["bytes=0-5", "bytes=-5"],
    "Referer": ["https://localhost:80/admin/"],
    "Sec-Fetch-Dest": ["document"],
    "Sec-Fetch-Mode": ["navigate"],
    "Sec-Fetch-Site": ["cross-site"],
    "Sec-WebSocket-Extensions": ["permessage-deflate; client_max_window_bits=15"],
    "Sec-WebSocket-Key": ["dGhlIHNhbXBsZSBub25jZQ=="],
    "Sec-WebSocket-Protocol": ["a, b"],
    "Sec-WebSocket-Version": ["13"],
    "Transfer-Encoding": ["chunked"],
    "Upgrade": ["websocket", "h2c"],
    "X-Consul-Namespace": ["team"],
    "X-Consul-Token": [TOKEN],
    "X-CSRFToken": [CSRF],
    "X-Forwarded-For": ["192.0.2.1, 127.0.0.1", "fe80::1%eth0"],
    "X-Forwarded-Host": ["localhost"],
    "X-Forwarded-Prefix": ["/node"],
    "X-Forwarded-Proto": ["https"],
}
"""Valid values for each header that the node, Django or the web server reads."""
PIECES = [
    *" \t\"'\\,;=*%[]:/@-.\0\x7f\x80\x85\xb2\xff",
    *("", "%ff", "%00", "\xc3\xa9", "\xed\xa0\x80", "-1", "1e999", "9" * 30, "9" * 5_000),
    # These are meant for `charset` parameters. Most are names of Python codecs, and some of those
    # codecs can't decode text.
    *("hex", "rot13", "idna", "punycode", "undefined", "utf-16", "unicode_escape", "unknown"),
]
_JSON = {"Content-Type": "application/json"}
_FORM = {"Content-Type": "application/x-www-form-urlencoded"}
_CSRF = {"Cookie": f"csrftoken={CSRF}", "X-CSRFToken": CSRF}
_PARTS = '--b\r\nContent-Disposition: form-data; name="a"\r\n\r\n\xe9\r\n--b--\r\n'
_WEBSOCKET = {"Connection": "Upgrade", "Upgrade": "websocket"} | {
    name: HEADERS[name][0] for name in ("Sec-WebSocket-Key", "Sec-WebSocket-Version")
}
REQUESTS: list[tuple[str, dict[str, str], str]] = [
    *(
        (f"GET {path}", {}, "")
        for path in (
            *("/", "/healthz", "/metrics", "/nothing", "/gossip/data/k", "/gossip/data?prefix=%6b"),
            *("/gossip/events", "/gossip/messages", "/v1/kv/k?raw", "/admin/", "/admin/login/"),
        )
    ),
    *((f"{method} /static/gossip/icon.svg", {}, "") for method in ("GET", "HEAD")),
    ("GET /ws", _WEBSOCKET, ""),
    ("OPTIONS /gossip/data", {"Origin": "https://app.example"}, ""),
    ("PUT /gossip/data/k?ttl=60", _JSON, "1"),
    ("PUT /gossip/data/k", _JSON, '"\xe9"'),
    ("PUT /v1/kv/k", {}, "1"),
    ("DELETE /gossip/data/other", {}, ""),
    ("POST /gossip/data", _FORM, "key=k&value=%c3%a9"),
    ("POST /gossip/batch", _JSON, '{"writes":[]}'),
    ("POST /admin/login/", _CSRF | _FORM, "a=%e9"),
    ("POST /admin/login/", _CSRF | {"Content-Type": HEADERS["Content-Type"][3]}, _PARTS),
]
"""Valid requests that cover each part of the HTTP API, as (request line, headers, body)."""


def malformed(chance: random.Random, valid: str) -> str:
    """Corrupt a valid header value by replacing or inserting up to three pieces at random."""
    parts = re.findall(r"utf-8|\w+|.", valid)
    for _ in range(chance.randrange(4)):
        at = chance.randrange(len(parts))
        parts[at : at + chance.randrange(2)] = [chance.choice(PIECES)]
    return "".join(parts)


def generated(chance: random.Random, count: int) -> Iterator[bytes]:
    """Yield requests with one to three malformed headers.

    A malformed header usually replaces the valid header of that name, and sometimes duplicates it.
    """
    for _ in range(count):
        line, usual, body = chance.choice(REQUESTS)
        valid = {"Host": "localhost", "Authorization": f"Bearer {TOKEN}"} | usual
        headers = [*valid.items(), ("Content-Length", str(len(body)))]
        # Prefer `Content-Type`, which the most code parses, and the headers that this request
        # normally has, because the node is certain to read those.
        names = [*HEADERS, *["Content-Type", *usual] * 10]
        for name in chance.choices(names, k=chance.randint(1, 3)):
            if chance.random() < 0.8:
                headers = [each for each in headers if each[0] != name]
            values = [usual[name]] if name in usual and chance.random() < 0.5 else HEADERS[name]
            headers.append((name, malformed(chance, chance.choice(values))))
        head = "".join(f"{name}: {value}\r\n" for name, value in headers)
        yield f"{line} HTTP/1.1\r\n{head}\r\n{body}".encode("latin-1")


def status(port: int, request: bytes) -> bytes:
    """Send a raw request, and return the status code of the response.

    The result is empty if the node closes the connection or is still waiting for more of the body.
    """
    head, _, body = request.partition(b"\r\n\r\n")
    is_whole = b"Transfer-Encoding" not in head and b"Content-Length: %d\r" % len(body) in request
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.settimeout(20 if is_whole else 0.05)
        client.sendall(request)
        with suppress(ConnectionError, TimeoutError):
            return client.recv(12)[9:]
    return b""


@pytest.mark.parametrize(
    ("launch", "count"),
    [
        (Launch.RUNGOSSIP, 1_000),
        *(pytest.param(launch, 3_000, marks=pytest.mark.full) for launch in Launch),
    ],
)
def test_malformed_headers_cause_no_500_or_traceback(
    tmp_path: Path, launch: Launch, count: int
) -> None:
    settings = {
        "GOSSIP_API_TOKENS": TOKEN,
        "GOSSIP_READ_ACCESS": "token",
        "GOSSIP_CORS_ORIGINS": "https://app.example",
    }
    with NodeProcess(free_port(), tmp_path / "node", launch=launch, settings=settings) as node:
        found = {each: status(node.port, each) for each in generated(random.Random(SEED), count)}
        # Stop the node so that its log file is complete.
        node.stop()
    assert [request for request, code in found.items() if code == b"500"] == []
    assert "Traceback" not in node.output.read_text()
    # This range of status codes shows that requests got past the server's HTTP parser and the
    # access checks, and reached the views.
    assert {b"101", b"200", b"201", b"302", b"400", b"401", b"403"} <= set(found.values())
