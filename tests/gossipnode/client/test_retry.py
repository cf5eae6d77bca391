"""Which requests a client repeats after an error."""

import httpx2
import pytest

from gossipnode.client import (
    AnswerLost,
    BadRequest,
    ClientError,
    ConditionFailed,
    Refused,
    Unavailable,
    UnexpectedAnswer,
    Unreachable,
)
from gossipnode.client.failover import NodeSelector
from gossipnode.client.retry import MAX_DELAY, Attempts, backoff
from tests.gossipnode.client.responses import URL

REQUEST = httpx2.Request("GET", URL)
NEVER_SENT = httpx2.ConnectError("refused", request=REQUEST)
LOST = httpx2.ReadTimeout("timed out", request=REQUEST)


@pytest.mark.parametrize("error", [NEVER_SENT, LOST, Unavailable("later")])
def test_read_is_retried_up_to_retry_limit(
    error: httpx2.HTTPError | ClientError,
) -> None:
    attempts = Attempts(NodeSelector(1), 2, 10.0, is_read=True)
    assert 0 < attempts.retry_delay(error) <= 0.1
    assert 0.1 <= attempts.retry_delay(error) <= 0.2
    with pytest.raises(ClientError):
        attempts.retry_delay(error)


def test_write_is_retried_only_if_never_sent() -> None:
    assert Attempts(NodeSelector(1), 1, 10.0, is_read=False).retry_delay(NEVER_SENT) > 0
    for error in (LOST, Unavailable("later")):
        with pytest.raises((AnswerLost, Unavailable)):
            Attempts(NodeSelector(1), 1, 10.0, is_read=False).retry_delay(error)


@pytest.mark.parametrize("error", [Refused(""), ConditionFailed(""), BadRequest("")])
def test_permanent_error_is_not_retried(error: ClientError) -> None:
    with pytest.raises(type(error)) as raised:
        Attempts(NodeSelector(1), 5, 10.0, is_read=True).retry_delay(error)
    assert raised.value is error


@pytest.mark.parametrize(
    ("error", "meant", "text"),
    [
        (NEVER_SENT, Unreachable, "cannot reach http://node.example:3001: refused"),
        (LOST, AnswerLost, r"no answer from .* \(timed out\), so the write may have happened"),
        (httpx2.LocalProtocolError("no", request=REQUEST), BadRequest, r"can't be sent \(no\)"),
        (httpx2.DecodingError("zip", request=REQUEST), UnexpectedAnswer, "zip"),
    ],
)
def test_httpx_error_is_converted_to_descriptive_client_error(
    error: httpx2.HTTPError, meant: type[ClientError], text: str
) -> None:
    with pytest.raises(meant, match=text) as raised:
        Attempts(NodeSelector(1), 0, 10.0, is_read=False).retry_delay(error)
    assert raised.value.__cause__ is error


def test_retry_backoff_has_upper_limit() -> None:
    assert backoff(1_000_000) <= MAX_DELAY
