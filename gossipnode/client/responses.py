"""Parses responses: returns the fields of a success, and raises the error for a failure."""

import json
import re
from typing import Any, Final, get_args

import httpx2

from gossipnode.client.errors import (
    AnswerLost,
    BadRequest,
    ClientError,
    ConditionFailed,
    Congested,
    Effect,
    KeyMissing,
    MemberMissing,
    Refused,
    StateFull,
    Unavailable,
    Unconfirmed,
    UnexpectedAnswer,
    Unsupported,
    as_sentence,
    with_hint,
)
from gossipnode.client.proxies import describe_server, with_proxy_advice
from gossipnode.client.throttling import parse_retry_after

STALE: Final = "Gossip-Stale"
"""The header with which a node marks its responses while its data may be stale."""
INCOMPLETE: Final = frozenset({"provisional", "behind", "worker"})
"""The `Gossip-Stale` values that mean that a listing may be missing most of the data."""
_CATCHING_UP: Final = frozenset({"provisional", "refused", "catching-up", "behind"})
"""The reason codes that `/readyz` reports while a node is still catching up with its cluster."""

_UNKNOWN_OUTCOME: Final = frozenset({"unanswered", "internal"})
"""The reasons with which the node itself, rather than a proxy, reports an unknown outcome."""
_QUOTED: Final = re.compile(r"""(?<!\w)['"`].*['"`]""", re.DOTALL)
"""Matches from the first opening quotation mark to the last closing one."""

CHECK_URL: Final = "Check the port and the path in the URL, and any proxy in front of the node."
"""The hint for a response that doesn't seem to come from a node."""
_INCLUDE_URLS: Final = (
    "A Django site serves the API only if its URLconf includes gossip.urls. For example, with"
    ' path("cluster/", include("gossip.urls")), the node\'s URL is http://localhost:8000/cluster.'
)


_ERROR_BY_STATUS: Final[dict[int, type[ClientError]]] = {
    **dict.fromkeys((400, 413, 414, 415, 431), BadRequest),
    **dict.fromkeys((401, 403), Refused),
    **dict.fromkeys((409, 412), ConditionFailed),
}


def fields(response: httpx2.Response) -> dict[str, Any]:
    """Return the JSON object of a successful response. Raises `ClientError` for any other."""
    payload = _object(response)
    if response.is_success and payload.get("success") is True:
        return payload
    raise _error(response, payload)


def not_caught_up(word: str) -> Unavailable:
    """Return the error for a node that reports keys as missing before it has caught up."""
    error = Unavailable(
        f"The node has not caught up with its cluster ({word}), so it may be missing keys."
    )
    error.reason = "behind"
    return with_hint(
        error, "Retry later, or use another node. `gossipnode health` shows the cause."
    )


def require_caught_up(readiness: httpx2.Response) -> None:
    """Raise `Unavailable` unless this response of `/readyz` shows that the node has caught up."""
    payload = _object(readiness)
    if readiness.status_code == 429:
        raise _error(readiness, payload)
    words = {str(reason).partition(":")[0] for reason in payload.get("reasons", ())}
    # The node has caught up if it is ready. It has also caught up if it reports `starting` without
    # any `_CATCHING_UP` reason. Reject all other states. For example, a node that reports
    # `stopping` doesn't say whether it has caught up.
    if not (payload.get("ready") or ("starting" in words and not words & _CATCHING_UP)):
        raise not_caught_up("behind")


def require_route(response: httpx2.Response, ability: str) -> None:
    """Raise `Unsupported` if the response says that the node does not have this path."""
    if response.status_code not in {404, 405}:
        return
    payload = _object(response)
    if _is_outcome_unknown(response, payload):
        return
    reason = _reason(payload)
    if response.status_code == 405 or not payload.get("message") or reason == "no-route":
        error = Unsupported(
            f"{_status_line(response)} Either the node is too old to {ability}, or the server"
            " isn't a gossipnode node."
        )
        error.reason = reason
        hint = "Check the port and the path in the URL. If they are correct, upgrade the node."
        if response.status_code == 404 and not payload:
            hint += f" {_INCLUDE_URLS}"
        raise with_hint(error, with_proxy_advice(hint, response.request))


def unexpected(request: httpx2.Request, problem: str) -> UnexpectedAnswer:
    """Return the error for a response that a node wouldn't send. `problem` says what is wrong."""
    error = UnexpectedAnswer(f"The response from {describe_server(request)} {problem}.")
    return with_hint(error, with_proxy_advice(CHECK_URL, request))


def describe_doubt(request: httpx2.Request) -> str:
    """Return a clause that says what may have happened if the response to this request is lost."""
    return (
        "the message may have been sent" if _is_message(request) else "the write may have happened"
    )


def lost_response_hint(request: httpx2.Request) -> str:
    """Return what to do if it is unknown whether the node accepted this write or message."""
    if _is_message(request):
        return "If you send it again, listeners may receive it twice."
    return "Check whether the change was made before you retry, for example by reading the key."


def _is_message(request: httpx2.Request) -> bool:
    path, _, _ = request.url.raw_path.partition(b"?")
    return path.endswith(b"/gossip/messages")


def _object(response: httpx2.Response) -> dict[str, Any]:
    """Return the JSON object in the body; an empty one if there is none."""
    try:
        payload = json.loads(response.content)
    except ValueError:
        return {}
    return payload if isinstance(payload, dict) else {}


def _reason(payload: dict[str, Any]) -> str | None:
    # A proxy's JSON can have a `reason` of any type.
    return reason if isinstance(reason := payload.get("reason"), str) else None


def _may_still_happen(message: str) -> bool:
    """Return whether the message says that the outcome of a write is unknown.

    These words override `effect`, because a proxy that has retried a write may add them without
    changing that field. Quoted text is ignored, because a key can contain any words.
    """
    return "may still happen" in _QUOTED.sub("", message)


def _is_unconfirmed(response: httpx2.Response, payload: dict[str, Any]) -> bool:
    # The `copies` field distinguishes a node's 504 (too few confirmations) from a proxy's timeout.
    return response.status_code == 504 and type(payload.get("copies")) is int


def _is_outcome_unknown(response: httpx2.Response, payload: dict[str, Any]) -> bool:
    """Return whether a write or message may have been accepted, although the response is an error.

    An unconfirmed write is known to be stored, even if a proxy had to send it twice.
    """
    if response.request.method == "GET" or _is_unconfirmed(response, payload):
        return False
    status, message = response.status_code, str(payload.get("message", ""))
    if _may_still_happen(message):
        return True
    if payload.get("effect") == "unknown":
        # The node may be unsure whether it has recorded the delete of a missing key. The caller
        # still needs `KeyMissing`, because the key has no value in either case.
        # Forgetting a member without a worker stays `Unavailable`, because it is safe to repeat.
        return _reason(payload) not in {"missing-key", "unavailable"}
    # With a 5xx status, a node rejects a write only with 503 or 507, and always with a message. Any
    # other 5xx response is a crash, or comes from a proxy that may have forwarded the write.
    return response.is_server_error and not (status in {503, 507} and message)


def _error(response: httpx2.Response, payload: dict[str, Any]) -> ClientError:
    """Return the exception for an error response, with the response's fields as its attributes."""
    reason, hint = _reason(payload), payload.get("hint")
    error: ClientError
    if _is_outcome_unknown(response, payload):
        error = AnswerLost(_with_doubt(response, str(payload.get("message", ""))))
        # After a proxy's retry, the node's hint is about the second attempt only.
        if not (hint and reason in _UNKNOWN_OUTCOME):
            hint = with_proxy_advice(lost_response_hint(response.request), response.request)
    else:
        error = _known_error(response, payload, reason)
        if response.request.method == "GET":
            error.effect = "none"
        elif payload.get("effect") in get_args(Effect) and not isinstance(error, Unconfirmed):
            error.effect = payload["effect"]
        elif isinstance(error, Unavailable | StateFull) and _is_gateway_error(response, payload):
            error.effect = "unknown"
    if isinstance(key := payload.get("key"), str):
        error.key = key
    if isinstance(error, Refused) and isinstance(prefixes := payload.get("prefixes"), list):
        error.prefixes = tuple(map(str, prefixes))
    error.reason = error.reason or reason
    return with_hint(error, hint) if isinstance(hint, str) and error.hint is None else error


def _is_gateway_error(response: httpx2.Response, payload: dict[str, Any]) -> bool:
    """Return whether a 5xx response comes from a gateway, which may have forwarded the request."""
    return response.is_server_error and payload.get("success") is not False


def _known_error(
    response: httpx2.Response, payload: dict[str, Any], reason: str | None
) -> ClientError:
    """Choose the exception for an error whose outcome isn't in doubt."""
    status, message = response.status_code, str(payload.get("message", ""))
    # Check the reason, because a wrong path also returns 404. With GOSSIP_COMPAT_MISSING_200, a
    # node returns 200 for a missing key.
    if reason == "missing-key":
        is_guess = response.headers.get(STALE) == "provisional"
        return not_caught_up("provisional") if is_guess else KeyMissing(message)
    if status == 404 and reason in {"missing-member", "unreachable"}:
        return MemberMissing(message)
    if status == 429:
        return _throttled(response, is_overloaded=reason == "overloaded")
    if _is_unconfirmed(response, payload):
        return Unconfirmed(message, copies=payload["copies"])
    return _error_by_status(response, payload)


def _error_by_status(response: httpx2.Response, payload: dict[str, Any]) -> ClientError:
    status, message = response.status_code, str(payload.get("message", ""))
    if status == 507 and message:
        return StateFull(message)
    kind = Unavailable if response.is_server_error else _ERROR_BY_STATUS.get(status)
    if kind is None:
        return _not_from_node(response, payload)
    if message:
        return kind(message)
    hint = (
        "This response seems to come from a proxy rather than from the node. Check the proxy's"
        " log, and that the node is running."
    )
    return with_hint(kind(_status_line(response)), with_proxy_advice(hint, response.request))


def _not_from_node(response: httpx2.Response, payload: dict[str, Any]) -> UnexpectedAnswer:
    """Return the error for a response that a node doesn't send if the client's URL is correct."""
    server, message = describe_server(response.request), payload.get("message")
    if response.has_redirect_location:
        text = f"The server at {server} redirects to {response.headers['Location']}"
        hint = "The client doesn't follow redirects. Use the new address as the node's URL."
    elif payload.get("success") is False and message:
        text = f"The server at {server} responded with HTTP {response.status_code}: {message}"
        # The node's hint for an unknown path is meant for people who write the path themselves.
        if payload.get("hint") and payload.get("reason") != "no-route":
            return UnexpectedAnswer(text)
        hint = (
            "Check the path in the node's URL. It normally has none, as in http://localhost:3001."
        )
    else:
        text = (
            f"The server at {server} isn't a gossipnode node. It responded with"
            f" {_status(response)}, but not with a node's JSON."
        )
        hint = f"{CHECK_URL} {_INCLUDE_URLS}" if response.status_code == 404 else CHECK_URL
    return with_hint(UnexpectedAnswer(text), with_proxy_advice(hint, response.request))


def _throttled(response: httpx2.Response, *, is_overloaded: bool) -> Unavailable:
    """Return the error for a 429 response, after which nothing was written or sent.

    A node is overloaded if its message queue is full, or too many large requests are waiting. Any
    other 429 response comes from a rate limit, such as a REST framework throttle or a proxy.
    """
    seconds = parse_retry_after(response)
    error: Unavailable
    if is_overloaded:
        error = Congested("The node has too many queued messages or requests, so nothing was sent.")
    else:
        server = describe_server(response.request)
        error = Unavailable(
            f"The server at {server} is limiting requests (HTTP 429, retry after {seconds:.0f} s)."
        )
    error.retry_after = seconds
    return with_hint(error, "Retry later, and send fewer requests per second.")


def _with_doubt(response: httpx2.Response, message: str) -> str:
    """Return the message of an error, extended if it doesn't say that the outcome is unknown."""
    if _may_still_happen(message):
        return message
    cause = as_sentence(message) if message else _status_line(response)
    return f"{cause} Despite this error, {describe_doubt(response.request)}."


def _status_line(response: httpx2.Response) -> str:
    return f"The server at {describe_server(response.request)} responded with {_status(response)}."


def _status(response: httpx2.Response) -> str:
    return f"HTTP {response.status_code} {response.reason_phrase}".rstrip()
