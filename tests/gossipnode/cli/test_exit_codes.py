"""The exit codes of errors that only a failing server causes."""

import pytest

from gossipnode.cli.connection import node
from gossipnode.cli.exit_codes import Failure
from gossipnode.client import (
    AnswerLost,
    ClientError,
    Refused,
    StateFull,
    Unavailable,
    Unconfirmed,
    UnexpectedAnswer,
    WaitTimeout,
)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (UnexpectedAnswer, 1),
        (Unavailable, 5),
        (Refused, 6),
        (StateFull, 6),
        (AnswerLost, 7),
        (Unconfirmed, 8),
        (WaitTimeout, 124),
    ],
)
def test_client_errors_map_to_exit_codes(error: type[ClientError], code: int) -> None:
    with pytest.raises(Failure, match="what happened") as failure, node(None, None):
        raise error("what happened")
    assert failure.value.code == code
