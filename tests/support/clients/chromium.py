"""Opens a node's pages in Chromium, and records errors and requests to other hosts."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, ConsoleMessage, Page, Request, expect, sync_playwright

from tests.support import system
from tests.support.clients.admin_browser import NAME, PASSWORD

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
"""The message that Chromium logs to its console when a request to the node fails."""


@contextmanager
def chromium() -> Iterator[Browser]:
    """Launch Chromium with an empty profile.

    Close it before any async test starts, because Playwright keeps an event loop running.
    """
    system.needs(str(CHROMIUM), CHROMIUM.exists())
    # Allow plenty of time: the page polls only every two seconds, and the machine may be busy.
    expect.set_options(timeout=20_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=OPTIONS)
        yield browser
        browser.close()


class Visit:
    """One page in a fresh browser context.

    `close` fails the test if the page had an error or sent a request to another host.
    """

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
        """A pattern for the confirmation dialog to accept. Any other dialog fails the test."""
        self.page.on("request", self._asked)
        self.page.on("console", self._said)
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("dialog", self._interrupted)

    def open(self, query: str = "", *, live: bool = True) -> Page:
        """Open the page; with `live`, wait until its script runs."""
        self.page.goto(f"http://localhost:{self.port}/{query}")
        if live:
            self.page.wait_for_selector("#live[data-state=live]")
            # Set a variable that a reload would clear, so that `stayed` can detect one.
            self.page.evaluate("window.opened = true")
        return self.page

    def stayed(self) -> bool:
        """Whether the page has avoided a reload since `open`."""
        return bool(self.page.evaluate("window.opened === true"))

    def close(self) -> None:
        """Close the page; fail if there was an error or a request to another host."""
        # The page keeps polling, so a route handler may be running when its response is disposed.
        self.page.unroute_all(behavior="ignoreErrors")
        self._context.close()
        assert self.foreign == [], self.foreign
        assert self.complaints == [], self.complaints

    def _asked(self, request: Request) -> None:
        if request.url.startswith("data:"):
            # A `data:` URL is embedded in the page, and doesn't use the network.
            return
        # Ignore any `user:password@` in front of the host.
        if urlsplit(request.url).netloc.rpartition("@")[2] != f"localhost:{self.port}":
            self.foreign.append(request.url)

    def _said(self, message: ConsoleMessage) -> None:
        expected = self.silence_expected and SILENT_NODE in message.text
        if message.type in {"error", "warning"} and not expected:
            self.complaints.append(message.text)

    def _interrupted(self, dialog: Any) -> None:
        if re.fullmatch(self.confirms, dialog.message):
            dialog.accept()
            return
        self.complaints.append(f"dialog: {dialog.message}")
        dialog.dismiss()


def logged_in(visit: Visit, path: str = "admin/") -> Page:
    page = visit.open(path, live=False)
    page.get_by_label("Username").fill(NAME)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()
    return page
