"""The exit codes of errors that only a failing server causes."""

import pytest

from gossipnode.cli.connection import node
from gossipnode.cli.exit_codes import Failure
from gossipnode.cli.main import main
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
from tests.support.servers.fake_node_server import serving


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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "code"), [("set k v", 7), ("delete k", 7), ("send orders v", 7), ("get k", 5)]
)
def test_gateway_503_reports_that_write_may_have_taken_effect(command, code, capfd):
    with serving() as gateway:
        gateway.is_failing_gateway = True
        assert main([*command.split(), "--url", gateway.url]) == code
    assert ("may have taken effect" in capfd.readouterr().err) == (code == 7)
