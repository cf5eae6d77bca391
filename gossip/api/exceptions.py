"""Maps exceptions to error responses: one JSON format, and an HTTP status for each error."""

from collections.abc import Sequence
from typing import Any, ClassVar, cast

from django.core.exceptions import RequestDataTooBig, TooManyFieldsSent
from django.http import HttpRequest, HttpResponse
from django.template import TemplateDoesNotExist
from django.template.loader import get_template
from django.views import defaults
from rest_framework.exceptions import (
    APIException,
    PermissionDenied,
    UnsupportedMediaType,
    ValidationError,
)

from gossip import services
from gossip.api.requests import ApiRequest
from gossip.api.responses import failure
from gossip.services import EntryFault, GossipError, SendRefused, WriteRefused
from gossip.texts.http_errors import REASONS, UNKNOWN_REASON, Effect

RETRY_AFTER = {"Retry-After": "1"}
"""The header that tells the client to retry after one second.

A longer delay would rarely help. Problems such as a restart, a full queue or a disk failure tend
either to end within seconds, or to last until an operator fixes them.
"""

EXPECTED = (APIException, GossipError)
"""Exceptions that views raise on purpose. Any other is a bug, which is logged and causes a 500."""

_SERVICE_ERRORS = (
    *(WriteRefused, services.WriteUnconfirmed, services.WriteUnanswered, SendRefused),
    *(services.UnknownKey, services.UnknownMember, services.ForgetRefused),
    *(services.NoEngine, services.Unavailable, services.WatchRefused),
)
"""The exceptions whose `reason` is a key of `REASONS`. Without one, the reason is `unavailable`."""

_PUT_HINT = (
    'PUT /gossip/data/KEY takes the value itself as its JSON body, such as true or "Back soon".'
    " A string needs the double quotes."
)


class BodyTooLarge(APIException):
    """The request body exceeds the size limit for this kind of request."""

    status_code = 413
    default_code = "too_large"


class OutOfScope(PermissionDenied):
    """The token's scope doesn't allow the request.

    `key` is the forbidden key, if there is one. If the request needs all keys with a prefix,
    `prefixes` lists the longer prefixes that would work.
    """

    hint = "Ask the node's operator for a token that allows this request."

    def __init__(self, detail: str, key: str | None = None, prefixes: Sequence[str] = ()) -> None:
        super().__init__(detail)
        self.key, self.prefixes = key, prefixes
        if prefixes:
            self.hint = f"Use the prefix {' or '.join(map(repr, prefixes))}, or another token."


class OriginRefused(PermissionDenied):
    """A browser sent the request for a page whose origin isn't allowed."""

    hint = "To allow the page, add its origin to GOSSIP_CORS_ORIGINS on the node."


class NeedsTokens(PermissionDenied):
    """The node has no tokens, and doesn't serve this client without one."""

    hint = "Set GOSSIP_API_TOKENS on the node, and send one of those tokens."


class ExposedWithoutTokens(NeedsTokens):
    """The node has no tokens and may be reachable from other machines, so it serves nobody."""

    hint = (
        f"{NeedsTokens.hint} A standalone node without a proxy can set GOSSIP_HTTP_ACCESS=api"
        " instead, to serve its own user and root on its own machine."
    )


class OtherUser(NeedsTokens):
    """The node has no tokens, and the client runs as neither the node's user nor root."""


class CompressedBody(UnsupportedMediaType):
    """The body has a `Content-Encoding`, which the node doesn't support (RFC 9110, 15.5.16)."""

    headers: ClassVar = {"Accept-Encoding": "identity"}


def exception_handler(error: Exception, context: dict[str, Any]) -> HttpResponse | None:
    """Return the error response for an exception, or None if the exception has no HTTP status."""
    message, hint = str(error), getattr(error, "hint", "")
    headers: dict[str, str] = {}
    reason = ""
    match error:
        case ValidationError():
            # Only query serializers raise `ValidationError`, so `detail` maps the name of each
            # parameter to its error messages.
            faults = cast("dict[str, list[str]]", error.detail)
            name, messages = next(iter(faults.items()))
            status, message = 400, f"`{name}` {messages[0]}"
        case APIException():
            status, message = error.status_code, str(error.detail)
            headers = dict(getattr(error, "headers", {}))
        case EntryFault(reason="value-json") if context["request"].method == "PUT":
            status, hint = 400, _PUT_HINT
        case EntryFault():
            status = 413 if error.reason in {"value-size", "batch-size"} else 400
        case _ if isinstance(error, _SERVICE_ERRORS):
            reason = getattr(error, "reason", "unavailable")
            status = _status(error, reason, context["request"])
            # A retry is unlikely to succeed soon after any other status. That includes 507, because
            # a full quota needs an operator, or time for old tombstones to be removed.
            headers = RETRY_AFTER if status in {429, 503} else {}
            if isinstance(error, WriteRefused) and status >= 500:
                message = f"The write was refused ({reason}): {error}"
        case _:
            return None
    fields = _fields(error)
    if isinstance(error, getattr(context.get("view"), "inconclusive_errors", ())):
        fields["effect"] = "unknown"
    message = message[:1].upper() + message[1:]
    return failure(status, message, headers=headers, reason=reason, hint=hint, **fields)


def _status(error: GossipError, reason: str, request: HttpRequest) -> int:
    """Return the status for a reason. For two reasons, it also depends on the request."""
    # A failed `ifVersion` option gives 409 Conflict, but a failed precondition header gives 412.
    if reason == "condition" and {"If-Match", "If-None-Match"} & request.headers.keys():
        return 412
    if reason == "overloaded" and isinstance(error, SendRefused):
        return 429
    return REASONS.get(reason, UNKNOWN_REASON).statuses[0]


def _fields(error: Exception) -> dict[str, object]:
    """Return the extra fields of an error response, such as `copies` and `key`."""
    fields: dict[str, object] = {}
    if isinstance(error, services.WriteUnconfirmed):
        fields["copies"] = error.copies
    if isinstance(error, EntryFault | WriteRefused | OutOfScope) and error.key is not None:
        fields["key"] = error.key
    if isinstance(error, OutOfScope) and error.prefixes:
        fields["prefixes"] = error.prefixes
    if isinstance(error, services.UnknownKey):
        fields["effect"] = error.effect
    return fields


def bad_request(request: HttpRequest, exception: Exception) -> HttpResponse:
    """Respond to a bad request. Use this view as `handler400` in a URLconf."""
    if _has_page(request, "400.html"):
        return defaults.bad_request(request, exception)
    # Show the exception's text only for the node's own views. Errors from other views may reveal
    # file paths on the server.
    message = (_is_for_node(request) and str(exception)) or "Bad request"
    return failure(400, message, effect=_effect_of_django_error(request, exception))


def not_found(request: HttpRequest, exception: Exception) -> HttpResponse:
    """Respond to a request for an unknown path. Use this view as `handler404` in a URLconf."""
    if _has_page(request, "404.html"):
        return defaults.page_not_found(request, exception)
    message = f"Cannot {request.method} {request.path}"
    return failure(404, message, effect=_effect_of_django_error(request, exception))


def server_error(request: HttpRequest) -> HttpResponse:
    """Respond to an internal error, without details. Use this view as `handler500` in a URLconf."""
    if _has_page(request, "500.html"):
        return defaults.server_error(request)
    return failure(500, "Internal server error")


def _effect_of_django_error(request: HttpRequest, exception: Exception) -> Effect:
    """Return the `effect` of a request that ended in Django's `handler400` or `handler404`.

    Once Django has found a view, the exception may have been raised after a write, either by one of
    the project's views or by its middleware.
    """
    if request.resolver_match is None or request.method in {"GET", "HEAD", "OPTIONS"}:
        return "none"
    # The node's views parse the whole request before they change anything.
    is_unparsed = isinstance(exception, RequestDataTooBig | TooManyFieldsSent)
    return "none" if is_unparsed and _is_for_node(request) else "unknown"


def _has_page(request: HttpRequest, template: str) -> bool:
    """Return True if the project's error template should be used for this request.

    Requests for the node's API never use a template, because its clients expect JSON. The admin
    never responds with JSON, so it falls back to Django's built-in pages.
    """
    if request.resolver_match is not None and "admin" in request.resolver_match.app_names:
        return True
    try:
        return not _is_for_node(request) and bool(get_template(template))
    except TemplateDoesNotExist:
        return False


def _is_for_node(request: HttpRequest) -> bool:
    if request.resolver_match is not None:
        return hasattr(request.resolver_match.func, "guard")
    return isinstance(request, ApiRequest) or request.path_info.startswith("/gossip/")
