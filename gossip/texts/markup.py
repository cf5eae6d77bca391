"""Turns the node's plain-text messages into HTML, for the status page and the admin."""

import re

from django.utils.html import escape
from django.utils.safestring import SafeString


def code_spans(text: str) -> SafeString:
    """Escape the text as HTML, and wrap anything between backticks in a `<code>` element."""
    return SafeString(re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text)))
