"""Uses libfaketime to shift the clock of a process that a test starts."""

from pathlib import Path

LIBRARY = next(Path("/usr/lib").glob("**/faketime/libfaketime.so.1"), None)
"""The library of Debian's package libfaketime; None if it is not installed."""


class Clock:
    """A fake wall clock for a process. Add `settings` to the process's environment to use it."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self.settings = {
            "LD_PRELOAD": str(LIBRARY),
            "FAKETIME_TIMESTAMP_FILE": str(file),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def set(self, ahead: str) -> None:
        self._file.write_text(f"+{ahead}\n")

    def set_back(self, behind: str) -> None:
        self._file.write_text(f"-{behind}\n")
