"""`/readyz` reports a database's error without the explanation in the health report."""

import pytest

from gossip.core.health import Problem
from gossip.runtime.journal_errors import readiness_reason, with_explanation

EXPLAINED = with_explanation("disk full", "Free some space.")


def test_readiness_reason_omits_explanation_of_journal_error():
    assert readiness_reason(Problem.JOURNAL.reason(EXPLAINED)) == "journal: disk full"


@pytest.mark.parametrize("reason", ["journal: disk full", Problem.WORKER.reason(EXPLAINED)])
def test_other_reasons_are_unchanged(reason):
    assert readiness_reason(reason) == reason
