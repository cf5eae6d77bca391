"""Combines a database's error with an explanation for the health report, and separates them again.

Programs may compare the `message` of a rejected write or of `/readyz`, so those responses contain
only the database's own error.
"""

from typing import Final

from gossip.core.health import Problem, kind_of

_REPORTED: Final = " The database reported: "


def with_explanation(error: str, explanation: str) -> str:
    """Return the sentences in `explanation`, followed by the database's own `error`."""
    return f"{explanation}{_REPORTED}{error}"


def without_explanation(error: str) -> str:
    """Remove the explanation that `with_explanation` added, if there is one."""
    return error.rpartition(_REPORTED)[2]


def readiness_reason(reason: str) -> str:
    """Return a health reason as `/readyz` words it."""
    if kind_of(reason) == Problem.JOURNAL and _REPORTED in reason:
        return Problem.JOURNAL.reason(without_explanation(reason))
    return reason
