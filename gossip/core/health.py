"""How a node says that something is wrong: the reasons of its health, and the marks of its answers.

Both are part of the public interface as text. A reason is the name of its `Problem`, perhaps
followed by a colon and details for people. Only this module writes and reads that form.
"""

from collections.abc import Iterable
from enum import StrEnum


class Problem(StrEnum):
    """The kind of a health reason. `docs/operating/troubleshooting.md` explains each."""

    ADMISSION = "admission"
    ADMISSION_FILES = "admission-files"
    BEHIND = "behind"
    BOOTSTRAP = "bootstrap"
    CATCHING_UP = "catching-up"
    CERTIFICATE = "certificate"
    CLOCK = "clock"
    DAMAGED = "damaged"
    DIFFERS = "differs"
    FETCH = "fetch"
    FUTURE = "future"
    IDENTITY = "identity"
    JOURNAL = "journal"
    LEGACY_STATE = "legacy-state"
    LOST = "lost"
    OFFLINE = "offline"
    PROVISIONAL = "provisional"
    QUOTA = "quota"
    REFUSED = "refused"
    SETTINGS = "settings"
    SLOW = "slow"
    STANDBY = "standby"
    STARTING = "starting"
    STOPPING = "stopping"
    SUSPECTED = "suspected"
    TOKENS_FILE = "tokens-file"
    UNENCRYPTED = "unencrypted"
    UNREACHABLE = "unreachable"
    WORKER = "worker"

    def reason(self, detail: str = "") -> str:
        """Return the text of a reason of this kind."""
        return f"{self}: {detail}" if detail else self.value


def kind_of(reason: str) -> str:
    """Return the value of a reason's `Problem`. A process of another release may have others."""
    return reason.partition(":")[0]


def by_kind(reasons: Iterable[str]) -> dict[str, str]:
    """Return the last reason of each kind. Look one up by its `Problem`."""
    return {kind_of(reason): reason for reason in reasons}


class Mark(StrEnum):
    """Why an answer may be incomplete: a value of the header `Gossip-Stale`."""

    WORKER = "worker"
    PROVISIONAL = "provisional"
    BEHIND = "behind"
    MINORITY = "minority"
    PARTIAL = "partial"
