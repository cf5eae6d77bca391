"""A formatter that writes the log as JSON. docs/operating/monitor.md explains how to use it."""

import json
import logging


class JSONFormatter(logging.Formatter):
    """Formats each record as one line of JSON, with the fields of the node's event."""

    def format(self, record: logging.LogRecord) -> str:
        fields = getattr(record, "gossip", {"event": record.getMessage()})
        line = {"time": record.created, "level": record.levelname, **fields}
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line, default=str)
