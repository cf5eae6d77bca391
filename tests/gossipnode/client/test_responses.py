"""How the client converts each HTTP response to a result or an exception."""

import httpx2
import pytest

from gossip.core.errors import WriteUnanswered
from gossipnode.client import (
    AnswerLost,
    BadRequest,
    ClientError,
    ConditionFailed,
    KeyMissing,
    Refused,
    StateFull,
    Unavailable,
    UnexpectedAnswer,
)
from gossipnode.client.responses import describe_doubt, fields, require_caught_up
from tests.gossipnode.client.responses import answer, refused


def test_successful_response_returns_json_fields() -> None:
    assert fields(answer(201, {"success": True, "version": 5}))["version"] == 5


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (refused(400, "`ttl` must be a number"), BadRequest),
        (refused(413, "The value is larger"), BadRequest),
        (refused(401, "Writing needs a token"), Refused),
        (refused(403, "Only this machine may write"), Refused),
        (refused(404, "Key 'k' not found", reason="missing-key"), KeyMissing),
        (refused(200, "Key 'k' not found", reason="missing-key"), KeyMissing),
        (refused(404, "Cannot GET /x/gossip/data/k"), UnexpectedAnswer),
        (refused(409, "'k' does not have the expected version"), ConditionFailed),
        (refused(412, "'k' does not have the expected version"), ConditionFailed),
        (refused(503, "The node is stopping"), Unavailable),
        (refused(503, "The write was refused (journal)", "POST"), Unavailable),
        (refused(503, str(WriteUnanswered("no answer")), "POST", "unanswered"), AnswerLost),
        (refused(500, "Internal error", "POST"), AnswerLost),
        (answer(502, b"<html>Bad gateway"), Unavailable),
        (answer(502, b"<html>Bad gateway", "POST"), AnswerLost),
        (answer(503, b"<html>Unavailable", "POST"), AnswerLost),
        (refused(507, "The write was refused (quota)", "POST", "quota"), StateFull),
        (answer(507, b"<html>Insufficient storage", "POST"), AnswerLost),
        (refused(503, "The write was refused (behind)", "POST"), Unavailable),
        (answer(401, b"<html>Log in"), Refused),
        (answer(200, b"<html>Welcome"), UnexpectedAnswer),
        (answer(200, [1]), UnexpectedAnswer),
        (answer(404, b"<html>Not found"), UnexpectedAnswer),
    ],
    ids=lambda value: value.__name__ if isinstance(value, type) else str(value.status_code),
)
def test_error_response_raises_matching_exception(
    response: httpx2.Response, error: type[ClientError]
) -> None:
    with pytest.raises(ClientError) as raised:
        fields(response)
    assert type(raised.value) is error


def test_redirect_error_includes_target_url() -> None:
    moved = answer(308, b"", Location="https://node.example/gossip/data/k")
    with pytest.raises(UnexpectedAnswer, match=r"redirects to https://node\.example/"):
        fields(moved)


@pytest.mark.parametrize(
    "readiness",
    [
        answer(200, {"success": True, "ready": True}),
        answer(503, {"reasons": ["starting"]}),
        answer(503, {"reasons": ["quota: the state takes 150%", "starting: dialing"]}),
    ],
)
def test_ready_or_starting_node_counts_as_caught_up_with_cluster(
    readiness: httpx2.Response,
) -> None:
    require_caught_up(readiness)


@pytest.mark.parametrize(
    "readiness",
    [
        answer(503, {"reasons": ["behind: this node cannot finish catching up", "quota"]}),
        answer(503, {"reasons": ["catching-up", "starting"]}),
        answer(503, {"reasons": ["stopping"]}),
        answer(200, b"<html>the front page of a proxy</html>"),
    ],
)
def test_lagging_or_stopping_node_does_not_count_as_caught_up_with_cluster(
    readiness: httpx2.Response,
) -> None:
    with pytest.raises(Unavailable, match="has not caught up"):
        require_caught_up(readiness)


def test_lost_response_to_query_reports_that_message_may_have_been_sent() -> None:
    query = httpx2.Request("POST", "http://node.example/gossip/messages?heartbeat=2")
    assert describe_doubt(query) == "the message may have been sent"
