"""Exit codes of `gossipnode`, and the exception that ends a command with one of them."""

from enum import IntEnum


class ExitCode(IntEnum):
    """How a command ended. `docs/reference/cli.md` has the same table."""

    DONE = 0
    FAILED = 1
    USAGE = 2
    NOT_FOUND = 3
    CONDITION = 4
    UNREACHABLE = 5
    REFUSED = 6
    UNKNOWN = 7
    UNCONFIRMED = 8
    TIMEOUT = 124
    """The same as timeout(1)."""
    INTERRUPTED = 130
    """The code of shells for SIGINT."""


class Failure(Exception):
    """Ends the command with this line on standard error."""

    def __init__(self, line: str, code: ExitCode) -> None:
        super().__init__(line)
        self.code = code
