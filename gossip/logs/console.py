"""The format of the log on a terminal, where a person reads it.

Each event is one line, with the local time, the level and a sentence. `configuration` chooses
between this format and logfmt.

Unlike logfmt, this format leaves out an event whose field `caused_by` names another event.
"""

import logging
import os
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, tzinfo
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

from gossip.logs.logger import NAME, TZ_AT_START
from gossip.logs.stderr import STDERR
from gossip.texts.console_messages import describe
from gossip.texts.escaping import in_line

MAX_NAMES: Final = 2_000
"""The number of members whose names are remembered, which is twice the size of a full cluster."""
_ONLY_FOR_DEBUGGING: Final = {"node", "database", "running_as_worker", "lease_taken"}
"""Routine startup events, which are shown only at the level `debug`."""
_DIM: Final = "2"
_COLORS: Final = {"INFO": "32", "WARNING": "33", "ERROR": "1;31", "CRITICAL": "1;31"}


class ConsoleHandler(logging.Handler):
    """Writes log records to standard error, which must be a terminal.

    All text is escaped, so the only control sequences that reach the terminal are our colors.
    """

    def __init__(self) -> None:
        super().__init__()
        self._has_color = not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
        self._zone = _local_zone()
        self._names: dict[object, str] = {}
        """The names of members by their IDs. Some events have only the ID of a member."""
        self.shown: set[str] = set()
        """The events that were shown since `gossip.host.status_messages` last replaced this set."""
        STDERR.describe_dropped = self._describe_dropped

    def emit(self, record: logging.LogRecord) -> None:
        """Write the record's line, followed by its traceback if it has one."""
        try:
            fields = getattr(record, NAME, {})
            event, text = fields.get("event", ""), self.format(record)
            is_news = event not in _ONLY_FOR_DEBUGGING and "caused_by" not in fields
            if event == "listening":
                # A browser can't open the address that stands for all interfaces.
                link = describe(fields).replace("//0.0.0.0:", "//127.0.0.1:")
                self.show_plain(link.replace("//[::]:", "//[::1]:"))
            elif is_news or logging.getLogger(NAME).isEnabledFor(logging.DEBUG):
                self.shown.add(event)
                STDERR.write_escaped(f"{text}\n")
        except Exception:  # noqa: BLE001  # logging must never raise an error in its caller
            self.handleError(record)

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as escaped text. A warning ends with the name of its event."""
        if fields := getattr(record, NAME, None):
            text = describe(self._with_peer(fields))
            label = fields["event"] if record.levelno >= logging.WARNING else ""
        else:
            text, label = record.getMessage(), record.name
        traceback = logging.Formatter().formatException(record.exc_info) if record.exc_info else ""
        lines = [self._line(record.levelname, text, label)]
        # Indent the traceback, so that text in an exception can't pass for a line of the log.
        lines += [f"    {in_line(line)}" for line in traceback.split("\n") if line]
        return "\n".join(lines)

    def show_plain(self, text: str) -> None:
        """Write one of the startup lines, which have no time and no level."""
        if logging.getLogger(NAME).isEnabledFor(logging.INFO):
            STDERR.write_escaped(f"{in_line(text)}\n")

    def show(self, level: int, text: str, label: str = "") -> None:
        """Write a line that isn't an event, and that other handlers therefore don't receive."""
        if logging.getLogger(NAME).isEnabledFor(level):
            STDERR.write_escaped(f"{self._line(logging.getLevelName(level), text, label)}\n")

    def _line(self, level: str, text: str, label: str = "") -> str:
        parts = [
            self._colored(f"{datetime.now(self._zone):%H:%M:%S}", _DIM),
            self._colored(f"{level:7}", _COLORS.get(level, _DIM)),
            in_line(text),
        ]
        if label:
            parts.append(self._colored(f"[{in_line(label)}]", _DIM))
        return " ".join(parts)

    def _colored(self, text: str, color: str) -> str:
        return f"\x1b[{color}m{text}\x1b[0m" if self._has_color else text

    def _with_peer(self, fields: Mapping[str, object]) -> Mapping[str, object]:
        """Add the field `peer` to a notice, with the best name that is known for its subject."""
        if (subject := fields.get("subject")) is None:
            return fields
        if name := fields.get("name"):
            self._names[subject] = str(name)
            if len(self._names) > MAX_NAMES:
                del self._names[next(iter(self._names))]
        return {**fields, "peer": self._names.get(subject) or _abbreviated(str(subject))}

    def _describe_dropped(self, count: int) -> str:
        event = "log_lines_dropped"
        return self._line("WARNING", describe({"event": event, "count": count}), event)


def console() -> ConsoleHandler | None:
    """Return the handler that writes the log to a terminal, or None if the log goes elsewhere."""
    handlers = (*logging.getLogger(NAME).handlers, *logging.getLogger().handlers)
    return next((each for each in handlers if isinstance(each, ConsoleHandler)), None)


def _abbreviated(subject: str) -> str:
    """Shorten a generated node ID as the status page does, and leave other subjects as they are."""
    is_generated = subject.startswith("0x") and len(subject) > len("0x12345678…123456")
    return f"{subject[:10]}…{subject[-6:]}" if is_generated else subject


def _local_zone() -> tzinfo | None:
    """Return the time zone of the user's shell or machine, or None if it is unknown.

    Python's own local time won't do, because Django overwrites `TZ` with the setting `TIME_ZONE`.
    """
    with suppress(KeyError, ValueError, OSError):
        return ZoneInfo(TZ_AT_START.removeprefix(":"))
    with suppress(ValueError, OSError), Path("/etc/localtime").open("rb") as file:
        return ZoneInfo.from_file(file)
    return None
