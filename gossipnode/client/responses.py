"""Parses responses: returns the fields of a success, and raises the error for a failure."""

import json
import logging
from contextlib import suppress
from typing import Any, Final

import httpx

from gossipnode.client.errors import (
    AnswerLost,
    BadRequest,
    ClientError,
    ConditionFailed,
    Congested,
    KeyMissing,
    Refused,
    StateFull,
    Unavailable,
    Unconfirmed,
    UnexpectedAnswer,
    Unsupported,
)
from gossipnode.client.throttling import parse_retry_after

MAY_STILL_HAPPEN: Final = "may still happen"
"""The end of the message in a 503 response when the node doesn't know a write's outcome."""
_CONGESTED: Final = "sent, try again later"
"""The end of the message in a 429 response from a node whose message queue is full, or that has too
many large requests waiting. Any other 429 response comes from a rate limit, such as a REST
framework throttle or a proxy."""

STALE: Final = "Gossip-Stale"
"""The header with which a node marks its responses while its data may be stale."""
INCOMPLETE: Final = frozenset({"provisional", "behind", "worker"})
"""The `Gossip-Stale` values that mean that a listing may be missing most of the data."""
_CATCHING_UP: Final = frozenset({"provisional", "refused", "catching-up", "behind"})
"""The reason codes that `/readyz` reports while a node is still catching up with its cluster."""

_log = logging.getLogger("gossipnode.client")

_ERROR_BY_STATUS: Final[dict[int, type[ClientError]]] = {
    **dict.fromkeys((400, 413, 414, 415, 431), BadRequest),
    **dict.fromkeys((401, 403), Refused),
    **dict.fromkeys((409, 412), ConditionFailed),
}


def fields(response: httpx.Response) -> dict[str, Any]:
    """Return the JSON object of a successful response. Raises `ClientError` for any other."""
    payload = _object(response)
    if response.is_success and payload.get("success") is True:
        return payload
    error = _throttled(response) if response.status_code == 429 else _error(response, payload)
    if isinstance(key := payload.get("key"), str):
        error.key = key
    if isinstance(reason := payload.get("reason"), str):
        error.reason = reason
    raise error


def not_caught_up(word: str) -> Unavailable:
    """Return the error for a node that reports keys as missing before it has caught up."""
    error = Unavailable(f"the node has not caught up with its cluster ({word})")
    error.reason = "behind"
    return error


def require_caught_up(readiness: httpx.Response) -> None:
    """Raise `Unavailable` unless this response of `/readyz` shows that the node has caught up."""
    if readiness.status_code == 429:
        raise _throttled(readiness)
    payload = _object(readiness)
    words = {str(reason).partition(":")[0] for reason in payload.get("reasons", ())}
    # The node has caught up if it is ready. It has also caught up if it reports `starting` without
    # any `_CATCHING_UP` reason. Reject all other states. For example, a node that reports
    # `stopping` doesn't say whether it has caught up.
    if not (payload.get("ready") or ("starting" in words and not words & _CATCHING_UP)):
        raise not_caught_up("behind")


def log_warnings(response: httpx.Response) -> None:
    """Log the node's warnings about values that it had to change in a write or message."""
    warnings = _object(response).get("warnings") if b'"warnings"' in response.content else None
    _log_each(warnings)


def log_query_warnings(response: httpx.Response) -> None:
    """Log the node's warnings about a query. They are in a header, because the body is a stream."""
    with suppress(ValueError):
        _log_each(json.loads(response.headers.get("Gossip-Warnings", "[]")))


def _log_each(warnings: object) -> None:
    for warning in warnings if isinstance(warnings, list) else ():
        match warning:
            case {"key": str(key), "message": str(message)}:
                _log.warning("%r: %s", key, message)
            case {"message": str(message)}:
                _log.warning("%s", message)


def require_route(response: httpx.Response, ability: str) -> None:
    """Raise `Unsupported` if the response says that the node does not have this path."""
    if response.status_code not in {404, 405}:
        return
    message = str(_object(response).get("message", ""))
    if response.status_code == 405 or not message or message.startswith("Cannot "):
        url = response.url.copy_with(query=None)
        raise Unsupported(f"{url} is not found: the node is too old to {ability}, or it is no node")


def require_copies(response: httpx.Response) -> None:
    """Raise `Unconfirmed` if the node stored the write but is too old to support `copies`."""
    if "copies" not in _object(response):
        raise Unconfirmed("the write is made with one copy: the node is too old to wait for more")


def _object(response: httpx.Response) -> dict[str, Any]:
    """Return the JSON object in the body; an empty one if there is none."""
    try:
        payload = json.loads(response.content)
    except ValueError:
        return {}
    return payload if isinstance(payload, dict) else {}


def _error(response: httpx.Response, payload: dict[str, Any]) -> ClientError:
    status, message = response.status_code, str(payload.get("message", ""))
    # Check the message, because a wrong path also returns 404, with "Cannot GET …". With
    # GOSSIP_COMPAT_MISSING_200, a node returns 200 for a missing key.
    if status in {200, 404} and message.startswith("Key "):
        is_guess = response.headers.get(STALE) == "provisional"
        return not_caught_up("provisional") if is_guess else KeyMissing(message)
    if status in _ERROR_BY_STATUS:
        return _refusal(status, message or f"HTTP {status} {response.reason_phrase}")
    # A 507 without a message comes from a proxy, which may have forwarded the write.
    if status == 507 and message:
        return StateFull(message)
    if response.is_server_error:
        return _failure(response, payload, message)
    if response.has_redirect_location:
        return UnexpectedAnswer(f"{response.url} leads to {response.headers['Location']}: use that")
    return UnexpectedAnswer(f"{response.url} is no node: HTTP {status} {message}".rstrip())


def _throttled(response: httpx.Response) -> Unavailable:
    """Return the error for a 429 response, after which nothing was written or sent."""
    seconds, payload = parse_retry_after(response), _object(response)
    error: Unavailable
    if payload.get("success") is False and str(payload.get("message")).endswith(_CONGESTED):
        error = Congested("the node has too many messages to send: nothing was sent")
    else:
        origin = f"{response.url.scheme}://{response.url.netloc.decode()}"
        error = Unavailable(
            f"{origin} is limiting requests (HTTP 429, retry after {seconds:.0f} s)"
        )
    error.retry_after = seconds
    return error


def _refusal(status: int, message: str) -> ClientError:
    # Release 0.2 rejects `copies` in a request body. It ignores `copies` in a query string, which
    # `require_copies` detects.
    if status == 400 and message.endswith("unknown field `copies`"):
        return Unsupported("the node is too old for copies; nothing was written")
    return _ERROR_BY_STATUS[status](message)


def _failure(response: httpx.Response, payload: dict[str, Any], message: str) -> ClientError:
    """Return the error for a 5xx response.

    If the response comes from a proxy, a write may still have reached the node.
    """
    # The `copies` field distinguishes a node's 504 (too few confirmations) from a proxy's timeout.
    if response.status_code == 504 and type(payload.get("copies")) is int:
        return Unconfirmed(
            message or "the write is made, but lacks copies", copies=payload["copies"]
        )
    text = message or f"HTTP {response.status_code} {response.reason_phrase}"
    is_read = response.request.method == "GET"
    is_refusal = response.status_code == 503 and message and MAY_STILL_HAPPEN not in message
    if is_read or is_refusal:
        return Unavailable(text)
    if MAY_STILL_HAPPEN not in text:
        text = f"{text}: {lost_response_hint(response.request)}"
    return AnswerLost(text)


def lost_response_hint(request: httpx.Request) -> str:
    """Return a text that says what may have happened if the response to this request is lost."""
    path, _, _ = request.url.raw_path.partition(b"?")
    if path.endswith(b"/gossip/messages"):
        return "the message may have been sent"
    return "the write may have happened"
