"""Exceptions keep their attributes when they are pickled."""

import pickle

from gossip.core.errors import Unsure


def test_pickled_unsure_keeps_reason_and_cause():
    error = pickle.loads(pickle.dumps(Unsure("behind", "why", cause="quota")))
    assert (error.reason, str(error), error.cause) == ("behind", "why", "quota")


def test_unsure_pickled_by_0_15_0_has_no_cause():
    error = pickle.loads(b"cgossip.core.errors\nUnsure\n(Vwhy\ntR(dVreason\nVbehind\nsb.")
    assert (error.reason, str(error), error.cause) == ("behind", "why", "")
