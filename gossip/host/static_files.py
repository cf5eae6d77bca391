"""Serves the files of the apps' `static` directories below `STATIC_URL`, before Django.

Django's finders locate the files, without `collectstatic`. They are listed once, at the first
request for one: a node whose pages nobody opens pays nothing, and no path of a request ever
reaches the disk. Later changes on disk take effect after a restart, or at once with `DEBUG`.

The `rungossip` of a site serves only the files of our pages, and ignores the site's settings for
static files: those are for the site's own web server.
"""

import asyncio
import posixpath
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from django.conf import settings

from gossip.host.asgi_wrappers import Lazy, is_refused_as_remote
from gossip.templatetags.gossip_static import OWN_STATIC_URL
from gossip.utils.asgi import Application, Message, Receive, Scope, Send

if TYPE_CHECKING:
    from wsgiref.headers import Headers

    from django.contrib.staticfiles.finders import BaseFinder

MAX_AGE: Final = 60
"""Seconds for which a browser uses its cache; then it revalidates by `ETag`. File
names carry no hash, so a longer time would mix the files of two releases."""
AT_ONCE: Final = 32
"""Files that are sent at once: each needs a file descriptor and a thread. Other requests wait."""
_OUR_APPS: Final = ("gossip", "drf_spectacular_sidecar")


class StaticFiles:
    """Serves static files; passes other paths, and files that do not exist, to `application`."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._prefix = OWN_STATIC_URL if settings.GOSSIP.beside_site else settings.STATIC_URL or ""
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._serve = Lazy(self._list)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one HTTP request."""
        if not (self._prefix and scope["path"].startswith(self._prefix)) or is_refused_as_remote(
            scope
        ):
            await self._application(scope, receive, send)
            return
        await (Lazy(self._list) if settings.DEBUG else self._serve)(scope, receive, send)

    def _list(self) -> Application:
        from servestatic import ServeStaticASGI

        files: Any = ServeStaticASGI(
            self._application,
            max_age=0 if settings.DEBUG else MAX_AGE,
            allow_all_origins=False,
            add_headers_function=self._harden,
        )
        for finder in _finders():
            for path, storage in finder.list([]):
                url = posixpath.join(self._prefix, getattr(storage, "prefix", None) or "", path)
                # As in Django's own commands, the first finder wins.
                if url not in files.files:
                    files.add_file_to_dictionary(url, storage.path(path))

        async def serve(scope: Scope, receive: Receive, send: Send) -> None:
            if scope["path"] not in files.files:
                await self._application(scope, receive, send)
                return
            async with self._slots:
                await _serve_while_connected(files, scope, receive, send)

        return serve

    def _harden(self, headers: "Headers", _path: str, url: str) -> None:
        headers["X-Content-Type-Options"] = "nosniff"
        if url.removeprefix(self._prefix).partition("/")[0] in _OUR_APPS:
            # A file of ours that is opened as a page of its own must not run scripts.
            headers["Content-Security-Policy"] = "default-src 'none'; style-src 'unsafe-inline'"


def _finders() -> Iterable["BaseFinder"]:
    from django.contrib.staticfiles import finders

    if settings.GOSSIP.beside_site:
        return [finders.AppDirectoriesFinder(app_names=_OUR_APPS)]
    return finders.get_finders()


class _ClientLeft(Exception):
    """Aborts the sending of a file whose client has disconnected."""


async def _serve_while_connected(
    files: Application, scope: Scope, receive: Receive, send: Send
) -> None:
    """Read no more of a file once its client has left. Servers drop the rest in silence."""

    async def leaving() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    async def send_on(message: Message) -> None:
        if left.done() and message.get("more_body"):
            raise _ClientLeft
        await send(message)

    left = asyncio.create_task(leaving())
    try:
        with suppress(_ClientLeft):
            await files(scope, receive, send_on)
    finally:
        left.cancel()
