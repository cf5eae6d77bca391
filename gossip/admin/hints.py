"""Adds advice to the errors that the admin shows, using the same hints as the HTTP API."""

from django.utils.html import format_html
from django.utils.safestring import SafeString
from django.utils.text import capfirst

from gossip import services
from gossip.texts.escaping import in_line
from gossip.texts.http_errors import REASONS, UNKNOWN_REASON
from gossip.texts.markup import code_spans


def hint(error: Exception) -> SafeString:
    """Return the advice for a failed read or write as HTML, or "" if there is none."""
    if isinstance(error, services.EntryFault):
        # The API's hint explains how to format a request, which wouldn't help with a form.
        return SafeString()
    return code_spans(REASONS.get(getattr(error, "reason", "unavailable"), UNKNOWN_REASON).hint)


def explain(error: Exception, prefix: str = "") -> SafeString:
    """Return `prefix`, the error's message and its advice as HTML."""
    text = in_line(str(error)).removesuffix(".")
    text = code_spans(text if prefix else str(capfirst(text)))
    return format_html("{}{}. {}", in_line(prefix), text, hint(error))
