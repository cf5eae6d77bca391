"""Exit codes of `gossipnode`, and the exception that ends a command with one of them."""

from enum import IntEnum


class ExitCode(IntEnum):
    """The exit codes of `gossipnode`, which are documented in `docs/reference/cli.md`."""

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
    """The command timed out. The Unix `timeout` program uses the same exit code."""
    INTERRUPTED = 130
    """The code that shells report for a command that SIGINT has killed."""


class Failure(Exception):
    """An error that makes the command print one line on standard error and exit with `code`."""

    def __init__(self, line: str, code: ExitCode) -> None:
        super().__init__(line)
        self.code = code
