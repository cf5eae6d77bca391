"""gossipnode: services that find each other, watch each other and share a replicated state.

In a Django site, add "gossip" to `INSTALLED_APPS`. Then `gossip.services` writes and reads keys, as
in `services.set("sale", True)` and `services.get_value("sale")`. A template reads one with
`{% load gossip %}{{ "sale"|gossip_value }}`. In production, run `manage.py rungossip --no-web`
beside the site.

PYTEST_DONT_REWRITE: or pytest warns if a site imports this package before pytest loads our plugin.
"""

from typing import TYPE_CHECKING

from gossip.version import __version__ as __version__

if TYPE_CHECKING:
    from typing import TypeVar
    from wsgiref.types import WSGIApplication

    from gossip.utils.asgi import Application

    A = TypeVar("A", Application, WSGIApplication)


def embed(application: "A") -> "A":
    """Run a node in the processes that serve this Django project: see `docs/django/serve.md`.

        application = gossip.embed(get_asgi_application())

    Requests go to `application` as before. Peers of the node connect to the path of
    `GOSSIP_PUBLIC_URL`, `/ws` by default.

    A WSGI application cannot run a node. Its processes get the signals of the one that
    `manage.py rungossip` runs, each from its first request on.
    """
    # Imported here, so that reading the version needs no Django.
    from django.apps import apps
    from django.core.exceptions import ImproperlyConfigured

    if not apps.is_installed("gossip"):
        raise ImproperlyConfigured('Add "gossip" to INSTALLED_APPS.')

    from gossip.host import wsgi

    if wsgi.is_wsgi(application):
        return wsgi.embed(application)  # type: ignore[arg-type, return-value]

    from gossip.host import embedded

    return embedded.embed(application)  # type: ignore[arg-type, return-value]


def start_signals(**_: object) -> None:
    """Send `gossip.signals` in this process from now on, such as one that runs queued tasks.

        task_prerun.connect(gossip.start_signals)

    Call it after Django's setup and after the fork. The first call waits up to two seconds for the
    signals to begin. Later calls do nothing, nor do those in tests or in a process with a node.
    """
    from gossip.host import wsgi

    wsgi.start_signals()


def load_tests(_loader: object, tests: object, _pattern: object) -> object:
    """Keep `manage.py test` out of this package, where it would import our plugin for pytest."""
    return tests
