"""Chromium for the pages of a node; it records errors and requests to other hosts."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, ConsoleMessage, Page, Request, expect, sync_playwright

from tests.support import system

CHROMIUM = Path("/usr/bin/chromium")
OPTIONS = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)
DESKTOP = {"width": 1280, "height": 900}
PHONE = {"width": 375, "height": 812}
SILENT_NODE = "Failed to load resource"
"""The browser's own console message when a node does not answer."""


@contextmanager
def chromium() -> Iterator[Browser]:
    """A browser with an empty profile.

    Close it before a test of coroutines begins, because Playwright keeps an event loop running.
    """
    system.needs(str(CHROMIUM), CHROMIUM.exists())
    # The page asks the node every two seconds, and a busy machine is slow.
    expect.set_options(timeout=20_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=OPTIONS)
        yield browser
        browser.close()


class Visit:
    """One page in its own context. `close` fails if there was an error or a foreign request."""

    def __init__(self, browser: Browser, port: int, **options: Any) -> None:
        self.port = port
        self._context = browser.new_context(**{"viewport": DESKTOP, **options})
        # A login hashes its password, which takes many seconds on a busy machine.
        self._context.set_default_timeout(60_000)
        self.page: Page = self._context.new_page()
        self.foreign: list[str] = []
        self.complaints: list[str] = []
        self.silence_expected = False
        self.confirms = ""
        """The text of the confirmation dialog that the user accepts."""
        self.page.on("request", self._asked)
        self.page.on("console", self._said)
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("dialog", self._interrupted)

    def open(self, query: str = "", *, live: bool = True) -> Page:
        """Open the page; with `live`, wait until its script runs."""
        self.page.goto(f"http://localhost:{self.port}/{query}")
        if live:
            self.page.wait_for_selector("#live[data-state=live]")
            # A reload would lose this variable.
            self.page.evaluate("window.opened = true")
        return self.page

    def stayed(self) -> bool:
        """Whether the page has avoided a reload since `open`."""
        return bool(self.page.evaluate("window.opened === true"))

    def close(self) -> None:
        """Close the page; fail if there was an error or a request to another host."""
        self._context.close()
        assert self.foreign == [], self.foreign
        assert self.complaints == [], self.complaints

    def _asked(self, request: Request) -> None:
        if request.url.startswith("data:"):
            # Part of the page itself.
            return
        # The URL of the page may contain a login before the host.
        if urlsplit(request.url).netloc.rpartition("@")[2] != f"localhost:{self.port}":
            self.foreign.append(request.url)

    def _said(self, message: ConsoleMessage) -> None:
        expected = self.silence_expected and SILENT_NODE in message.text
        if message.type in {"error", "warning"} and not expected:
            self.complaints.append(message.text)

    def _interrupted(self, dialog: Any) -> None:
        if dialog.message == self.confirms:
            dialog.accept()
            return
        self.complaints.append(f"dialog: {dialog.message}")
        dialog.dismiss()
