"""Removes expired sessions, and explains why a session can't be read or saved.

This module is imported at startup, so it must not import `django.contrib.admin`.
"""

from http import HTTPStatus
from typing import Any, Final

from django.conf import settings
from django.contrib.sessions.backends.db import SessionStore
from django.contrib.sessions.exceptions import SessionInterrupted
from django.contrib.sessions.middleware import SessionMiddleware
from django.db import DEFAULT_DB_ALIAS, DatabaseError, connection
from django.http import HttpRequest, HttpResponse
from django.utils import timezone

from gossip.logs.logger import get_logger
from gossip.stores.errors import database_error
from gossip.stores.full_disk import error_code, is_full_disk

MAX_REMOVED: Final = 500
"""How many expired sessions one login deletes. On SQLite, the node's writes wait meanwhile."""
_NO_TABLE: Final = frozenset({"SQLITE_ERROR", "42P01"})
"""SQLite's and PostgreSQL's error codes for a missing table."""

_log = get_logger()


def remove_expired(request: HttpRequest | None, **_: Any) -> None:
    """Delete up to `MAX_REMOVED` expired sessions. This receives `user_logged_in`.

    Only a login adds a session in the admin, so nobody has to schedule `manage.py clearsessions`.
    """
    if isinstance(session := getattr(request, "session", None), SessionStore):
        expired = session.get_model_class().objects.filter(expire_date__lt=timezone.now())
        expired.filter(pk__in=list(expired.values_list("pk", flat=True)[:MAX_REMOVED])).delete()


def save_now(request: HttpRequest, response: HttpResponse) -> None:
    """Save the session and set its cookie, or raise `DatabaseError`.

    Django's middleware does this after the view has returned, and reports any database error as a
    bad request.
    """
    try:
        SessionMiddleware(lambda _: response).process_response(request, response)
    except SessionInterrupted as interrupted:
        # Django wraps the database's error twice. Keep its cause, which has the driver's code.
        error = getattr(interrupted.__context__, "__context__", None) or interrupted
        raise error from error.__cause__
    request.session.modified = False


def unavailable(action: str, error: DatabaseError) -> HttpResponse:
    """Return a 503 response that says why the user can't log in or out, and log the details.

    Anybody can request the login page, so the response doesn't name the database.
    """
    detail = str(database_error(DEFAULT_DB_ALIAS, error))
    if is_full_disk(DEFAULT_DB_ALIAS, error):
        why = "the database's disk is full. Free some space, and try again."
    elif error_code(error).startswith("SQLITE_BUSY"):
        why = "the database is busy with other writes. Try again."
        detail = (
            "other writes kept the database locked. If the node is handling many writes, move its"
            " data to a faster disk. Otherwise, look for a program that has a transaction open."
        )
    elif error_code(error) in _NO_TABLE:
        remedy = "Run `python manage.py migrate`"
        if settings.GOSSIP.database_alias == DEFAULT_DB_ALIAS and connection.vendor == "sqlite":
            remedy = "Start or restart the node's worker, which creates it"
        why = detail = f"a table is missing from the database. {remedy}, and try again."
    else:
        why = "the database can't be used. See the node's log for the reason."
    _log.warning("admin_session_failed", detail=f"A user can't {action}, because {detail}")
    return HttpResponse(
        f"You can't {action}, because {why}\n",
        "text/plain; charset=utf-8",
        status=HTTPStatus.SERVICE_UNAVAILABLE,
    )
