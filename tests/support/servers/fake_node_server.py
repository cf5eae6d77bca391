"""A small HTTP server on loopback that stands in for a node, a rate limiter or a proxy."""

import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

HELLO = b'event: hello\ndata: {"resumed": false, "now": 0}\n\n'
ENTRY = {"value": 1, "version": 1, "timestamp": 1}


class Request(NamedTuple):
    time: float
    method: str
    path: str
    authorization: str | None


class Server(ThreadingHTTPServer):
    """Responds like a node with one key, `k`, whose streams stay silent after their first event."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []
        self.stopping = threading.Event()
        self.is_frozen = False
        self.frozen_path = ""
        self.is_failing_gateway = False
        self.delay = 0.0
        self.refusals = 0
        self.retry_after = ""
        self.throttled_path = ""

    def throttle(self, count: int, retry_after: str, path: str = "") -> None:
        """Respond with 429 to the next `count` requests whose paths contain `path`."""
        self.refusals, self.retry_after, self.throttled_path = count, retry_after, path


class Handler(BaseHTTPRequestHandler):
    server: Server

    def respond(self) -> None:
        server = self.server
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        token = self.headers.get("Authorization")
        server.requests.append(Request(time.monotonic(), self.command, self.path, token))
        server.stopping.wait(server.delay)
        if server.is_frozen and server.frozen_path in self.path:
            server.stopping.wait()
        elif server.is_failing_gateway:
            self.reply(503, b'{"message":"Service Unavailable"}', {})
        elif server.refusals and server.throttled_path in self.path:
            server.refusals -= 1
            body = {"success": False, "message": "Request was throttled."}
            self.reply(429, json.dumps(body).encode(), {"Retry-After": server.retry_after})
        elif self.command == "GET" and ("/events" in self.path or "/messages" in self.path):
            self.reply(200, HELLO, {"Content-Type": "text/event-stream"})
            server.stopping.wait()
        else:
            body = {"success": True, "data": 1, "state": {"data": {"k": ENTRY}}, **ENTRY}
            self.reply(200, json.dumps(body).encode(), {"ETag": '"1-a"'})

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = do_CONNECT = respond  # noqa: N815

    def reply(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        with suppress(OSError):
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def serving(tls: ssl.SSLContext | None = None) -> Iterator[Server]:
    """Run a `Server` in a thread."""
    with Server() as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            server.url = f"https://localhost:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.stopping.set()
            server.shutdown()
            thread.join()
