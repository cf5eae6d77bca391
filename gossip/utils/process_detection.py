"""Detects how this process runs: in tests, under gevent or uWSGI, or while Django loads.

Django has no API for this. `gossip.host.lookup` uses the results to decide how to reach the node.
"""

import inspect
import multiprocessing
import os
import sys
import traceback
from importlib import import_module
from importlib.util import find_spec
from types import FrameType
from typing import Final

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.core.management import BaseCommand, ManagementUtility

from gossip.utils.child_processes import is_child_of_test_run, mark_test_run

NEEDS_THREADS: Final = (
    "under gevent or eventlet, or in uWSGI's master process, only synchronous reads such as `get`"
    " work. Use `gossipnode.client` for everything else"
)

_DJANGO_PROGRAMS: Final = ("manage.py", "django-admin", "django/__main__.py")
_TEST_PROGRAMS: Final = ("/pytest", "/pytest/__main__.py", "-m unittest", "/unittest/__main__.py")
_LOADING: Final = frozenset(
    step.__code__
    for step in (ManagementUtility.execute, BaseCommand.create_parser, BaseCommand.check)
)
"""The code of the Django functions that run before a management command begins its work.

They set up Django, import the command, parse its options and run the system checks, which import
the URLconf.
"""
_MIGRATE: Final = "django.core.management.commands.migrate"
_MIGRATORS: Final = {"migrate": _MIGRATE, "rungossip": "gossip.stores.migrating"}
"""The management commands that import migrations, each with the module that imports them."""
_PREPARING: Final = frozenset({"importlib._bootstrap", _MIGRATE, "django.db.migrations.executor"})
"""The modules that are on the stack during an import or a migration."""


def _is_runner() -> bool:
    """Whether this process is `manage.py test`, pytest or `python -m unittest`.

    Checking for a call of `setup_test_environment` isn't enough. Django's runner and pytest-django
    import the project before that call, and the others never make it.
    """
    program = "".join(sys.argv[:1])  # An embedded interpreter may have no arguments.
    if program.endswith(_TEST_PROGRAMS):
        return True
    # Other programs can run pytest too, such as an IDE or the workers of pytest-xdist.
    if "pytest_django" in sys.modules or "gossip.testing_plugin" in sys.modules:
        # Require both the plugin and `PYTEST_VERSION`, which pytest sets while it runs. The
        # variable alone isn't enough, because processes that a test starts inherit it.
        return "PYTEST_VERSION" in os.environ
    return sys.argv[1:2] == ["test"] and program.endswith(_DJANGO_PROGRAMS)


_IS_RUNNER: Final = _is_runner()
"""Whether this process is a test runner. It is cached because it may be checked on every read."""
if _IS_RUNNER:
    mark_test_run()

_MAIN_GREENLET: Final = (
    import_module("greenlet").getcurrent() if _IS_RUNNER and find_spec("greenlet") else None
)
"""The main thread's greenlet in a test run, saved at import because other threads can't get it."""


def suspended_test_frame() -> FrameType | None:
    """Return the test runner's stack frame if its greenlet is suspended, or else None.

    For example, Playwright suspends that greenlet while it waits for the browser.
    """
    return None if _MAIN_GREENLET is None else _MAIN_GREENLET.gr_frame


def is_tested() -> bool:
    """Return True in a test run, or in a process that it started with `multiprocessing`.

    In a test run, this also marks the processes that `multiprocessing` starts from now on.

    Test runners for Django call `setup_test_environment`, which sets `_TestState.saved_data` to
    detect a second call. This checks for that attribute. The settings that the function changes
    aren't reliable, because runners change them again and sites may set the same values.

    Raises:
        ImproperlyConfigured: Tests may be running, but Django no longer sets that attribute.
    """
    django = sys.modules.get("django.test.utils")
    if _IS_RUNNER or hasattr(getattr(django, "_TestState", None), "saved_data"):
        mark_test_run()
        return True
    live_server = getattr(sys.modules.get("daphne.testing"), "DaphneProcess", None)
    if live_server is not None and isinstance(multiprocessing.current_process(), live_server):
        return True
    # Every test run has the documented `mail.outbox`, but so does a site that uses the in-memory
    # email backend. Only the private attribute tells them apart, so refuse to guess without it.
    setup = getattr(django, "setup_test_environment", None)
    is_original = getattr(setup, "__module__", "") == "django.test.utils"
    if setup and is_original and hasattr(sys.modules.get("django.core.mail"), "outbox"):
        names = inspect.unwrap(setup).__code__.co_names
        if "_TestState" not in names or "saved_data" not in names:
            raise ImproperlyConfigured(
                "gossipnode can't detect a custom test runner with this version of Django, so tests"
                " could change the real node's data. Upgrade gossipnode, or run the tests with"
                " `manage.py test` or pytest."
            )
    return is_child_of_test_run()


def can_have_threads() -> bool:
    """Return True if this process can safely run an event loop in a background thread."""
    return not (_is_green() or _uwsgi_will_fork())


def _is_green() -> bool:
    """Whether gevent or eventlet has patched this process.

    Such a process can't run an event loop in a background thread. A loop in a green thread appears
    to be running in all other green threads too, so Django rejects their database queries. A loop
    in a real thread hangs in gevent's selector, or crashes gunicorn's processes.
    """
    gevent = sys.modules.get("gevent.monkey")
    if gevent and any(map(gevent.is_module_patched, ("threading", "selectors"))):
        return True
    eventlet = sys.modules.get("eventlet.patcher")
    return bool(eventlet and eventlet.is_monkey_patched("thread"))


def _uwsgi_will_fork() -> bool:
    """Whether uWSGI forks its web processes from this one.

    uWSGI forks from C code. If another thread holds the GIL at that moment, the child hangs.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):
        return False
    if master := uwsgi.masterpid():
        return bool(master == os.getpid())
    # If uWSGI has no master process, the process that loaded Django forks the other workers and
    # then becomes a worker itself. Its worker ID is 0 until then.
    return bool(uwsgi.worker_id() == 0 and uwsgi.numproc > 1)


def command_is_loading() -> bool:
    """Whether the caller is a management command that has not begun its work.

    Django sends no signal when a command begins its work, so this searches the stack for one of the
    `_LOADING` functions, innermost frame first. A request or a task either has none of them on its
    stack, or runs inside a command's `run_from_argv`, where the search stops.

    A command in `_MIGRATORS` also counts as loading while it imports migrations.
    """
    importing, migrator = False, _MIGRATORS.get("".join(sys.argv[1:2]), "")
    frame = inspect.currentframe()
    while frame is not None and frame.f_code.co_name != "run_from_argv":
        importing = importing or frame.f_code.co_name == "<module>"
        if frame.f_code in _LOADING or (importing and frame.f_globals.get("__name__") == migrator):
            return True
        frame = frame.f_back
    return False


def site_is_preparing() -> bool:
    """Whether the caller runs within Django's setup, an import or a migration."""
    modules = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_stack(None))
    return not (apps.ready and _PREPARING.isdisjoint(modules))
