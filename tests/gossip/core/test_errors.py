"""Exceptions keep their attributes when they are pickled."""

import pickle

import pytest

from gossip.core.errors import Unsure, WriteRefused, WriteUnanswered, WriteUnconfirmed
from gossip.services import UnknownKey


@pytest.mark.parametrize(
    "error",
    [
        WriteUnconfirmed(2),
        WriteUnanswered("why"),
        WriteRefused("quota", "why", "k"),
        UnknownKey("k"),
    ],
)
def test_pickled_error_keeps_message_and_attributes(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_pickled_unsure_keeps_reason_and_cause():
    error = pickle.loads(pickle.dumps(Unsure("behind", "why", cause="quota")))
    assert (error.reason, str(error), error.cause) == ("behind", "why", "quota")


def test_unsure_pickled_by_0_15_0_has_no_cause():
    error = pickle.loads(b"cgossip.core.errors\nUnsure\n(Vwhy\ntR(dVreason\nVbehind\nsb.")
    assert (error.reason, str(error), error.cause) == ("behind", "why", "")
