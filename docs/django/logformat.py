"""A formatter that writes the log as JSON.

Copy this file to `gossipnode/logformat.py`, and add a handler to the root logger in
`gossipnode/settings.py`::

    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "formatters": {"json": {"()": "gossipnode.logformat.JSONFormatter"}},
        "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "json"}},
        "root": {"handlers": ["console"], "level": "INFO"},
    }
"""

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
