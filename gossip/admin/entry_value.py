"""Conversions between an entry's JSON value and the text in the admin's form."""

import json
from contextlib import suppress
from typing import Final

from gossip.texts.escaping import in_line, in_text

MAX_INDENTED_LENGTH: Final = 100_000
"""The form shows JSON without indentation if the indented text would exceed this many characters.

Indenting makes a deeply nested value far longer.
"""
_CONSTANTS: Final = {"true": "true", "false": "false", "none": "null", "null": "null"}


def for_editing(value: str) -> tuple[str, bool]:
    """Return the text to display for a JSON value, and whether that text is plain text.

    A string with several lines is displayed as plain text, unless it contains characters that a
    text area would hide or change, such as carriage returns. Any other value is displayed as JSON.
    """
    text: str = json.loads(value) if value.startswith('"') else ""
    if "\n" in text and text == in_text(text):
        return text, True
    return in_text(_indented(value)), False


def _indented(value: str) -> str:
    try:
        indented = json.dumps(json.loads(value), indent=2, ensure_ascii=False)
    except RecursionError:
        return value
    return indented if len(indented) <= MAX_INDENTED_LENGTH else value


def explain_invalid(text: str, error: Exception) -> str:
    """Return the error message for text that was rejected as a value, with advice if possible."""
    stripped = text.strip()
    with suppress(ValueError, RecursionError):
        json.loads(stripped)
        # The syntax is correct, so the value breaks another rule, such as the size limit.
        return f"This value can't be stored: {error}"
    with suppress(ValueError, RecursionError):
        json.loads(stripped, strict=False)
        return (
            "A JSON string can't contain line breaks or tabs. Select “Plain text” and remove the"
            " quotes, or type \\n for a line break and \\t for a tab."
        )
    if stripped.startswith(("{", "[", '"')):
        return f"This isn't valid JSON ({error}). To store it as a string, select “Plain text”."
    if constant := _CONSTANTS.get(stripped.lower()):
        return f"This field expects JSON, so type {constant}"
    if len(stripped) > 1 and stripped[0] == stripped[-1] == "'":
        text = stripped[1:-1]
    elif "\n" not in stripped:
        text = stripped
    # Suggest the user's text as a JSON string. Show all of it, even if it is long, because the user
    # may copy it into the field.
    suggestion = in_line(json.dumps(text, ensure_ascii=False))
    return (
        "This isn't valid JSON. To store it as a string, select “Plain text” and save again."
        f" In JSON, a string needs double quotes, so type {suggestion}"
    )
