"""The form of an entry: its key, its value as JSON, and the version that the user saw."""

import json
import time
from collections.abc import Sequence
from contextlib import suppress
from copy import copy
from math import inf
from typing import Any, Final

import msgspec
from django import forms

from gossip import services
from gossip.admin.live import member_names
from gossip.core.errors import (
    EntryFault,
    GossipError,
    WriteRefused,
    WriteUnanswered,
    WriteUnconfirmed,
)
from gossip.core.replica.canonical_json import Loss, losses, normalise
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.utils.escaping import in_line, in_text, literal

READABLE: Final = 100_000
"""Characters of a value that may be shown indented, which makes deeply nested ones far longer."""
QUOTED: Final = 1_000
"""Characters of a value that a message quotes."""
_CONSTANTS: Final = {"true": "true", "false": "false", "none": "null", "null": "null"}


class _Lines(forms.CharField):
    def to_python(self, value: Any) -> Any:
        """Undo what a browser does to a text area: it sends each line break as CRLF."""
        return (super().to_python(value) or "").replace("\r\n", "\n")


class EntryForm(forms.ModelForm):  # type: ignore[type-arg]  # not generic at run time
    """Writes the entry while Django validates the form.

    So a refusal of the node is an error of the form, and the user's input stays.
    """

    # Spaces at the ends belong to the key.
    key = forms.CharField(
        strip=False, widget=forms.TextInput(attrs={"size": 80, "autocapitalize": "none"})
    )

    value = _Lines(
        help_text='JSON, such as true, 42 or "a text", unless you tick Plain text.',
        strip=False,
        widget=forms.Textarea(attrs={"rows": 12, "cols": 90, "spellcheck": "false"}),
    )

    as_text = forms.BooleanField(
        required=False,
        label="Plain text",
        help_text="Store the field as one string, just as it is: no quotes, and with line breaks.",
    )

    seen = forms.IntegerField(required=False, widget=forms.HiddenInput)
    """The version to replace; 0: only if the key has no value; left out: any version."""

    may_replace = True
    """Whether the user may change entries, and not only add them."""
    unconfirmed: WriteUnconfirmed | None = None
    """Set if the entry is written, but has too few copies."""
    lost: Sequence[Loss] = ()
    """What the node changes in the value."""

    class Meta:
        model = EntryRow
        fields = ("key", "value")

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        row = self.instance
        # The node may have dropped a tombstone, or made one of an expired entry.
        self._has_value = row.value is not None and (row.expires_at or inf) > time.time() * 1000
        self.initial["seen"] = row.version if self._has_value else 0
        if row.value is not None:
            lines = _lines(row.value)
            self.initial["value"] = lines or in_text(indented(row.value))
            self.initial["as_text"] = bool(lines)

    def clean_key(self) -> str:
        """Return the key if it is valid."""
        try:
            return services.checked_key(self.cleaned_data["key"])
        except EntryFault as fault:
            raise forms.ValidationError(str(fault)) from None

    def clean_value(self) -> str:
        """Return the value if it is valid."""
        text: str = self.cleaned_data["value"]
        if self["as_text"].data:
            text = json.dumps(text, ensure_ascii=False)
        try:
            stored = normalise(text.encode(), services.LIMITS)
        except (EntryFault, UnicodeEncodeError) as fault:
            raise forms.ValidationError(f"Not a value: {_json_to_type(text) or fault}") from None
        self.lost = losses(text.encode(), stored)
        return text

    def clean(self) -> dict[str, Any]:
        """Write the entry, as any other client does."""
        given: dict[str, Any] = super().clean() or {}
        if self.errors:
            return given
        # The row of an existing entry has an alias: see `gossip.admin.changelist`.
        key = given.get("key") or literal(self.instance.key)
        try:
            self._write(key, given["value"], given["seen"] if self.may_replace else 0)
        except WriteUnconfirmed as warning:
            self.unconfirmed = warning
        except WriteUnanswered as unknown:
            raise forms.ValidationError(str(unknown)) from None
        except GossipError as error:
            raise forms.ValidationError(in_line(f"Nothing was changed: {error}")) from None
        return given

    def validate_unique(self) -> None:
        """Check nothing: the node decides whether the key exists."""

    def _write(self, key: str, text: str, seen: int | None) -> None:
        only_if = services.AtVersion(seen) if seen else services.Absent()
        try:
            services.set(
                key,
                msgspec.Raw(text.encode()),
                ttl=self._remaining_ttl(),
                only_if=None if seen is None else only_if,
            )
        except WriteRefused as refusal:
            if refusal.reason != "condition":
                raise
            now = services.get(key)
            # A second click on Save finds the value of the first.
            if now is None or now.value != normalise(text.encode(), services.LIMITS):
                raise self._conflict_error(now) from None

    def _remaining_ttl(self) -> float | None:
        """Return the seconds until the entry expires: a write without them ends its expiry."""
        ends = self.instance.expires_at if self._has_value else None
        return None if ends is None else max(1.0, ends / 1000 - time.time())

    def _conflict_error(self, now: Entry | None) -> forms.ValidationError:
        """Return an error with the current value; saving again replaces that value."""
        if not self.may_replace:
            return forms.ValidationError("This key has a value, and you may only add entries.")
        seen = 0 if now is None else now.version
        # The form is shown again with this version.
        data: Any = copy(self.data)  # Unpacking a `QueryDict` would make a list of each field.
        data[self.add_prefix("seen")] = str(seen)
        self.data = data
        if now is None or now.value is None:
            holds = "it was deleted"
        else:
            writer = member_names().get(now.origin or "", now.origin or "somebody")
            holds = f"it is now {_quoted(now.value.decode())}, by {writer}"
        return forms.ValidationError(
            f"Nothing was saved: somebody else wrote this entry, and {in_line(holds)}. What you"
            " typed is still here: save again to put it in the place of that."
        )


def indented(text: str) -> str:
    """Return the JSON indented, unless that would be too long."""
    try:
        readable = json.dumps(json.loads(text), indent=2, ensure_ascii=False)
    except RecursionError:
        return text
    return readable if len(readable) <= READABLE else text


def _lines(value: str) -> str | None:
    """Return the text if this JSON is one of several lines that a text area would not change."""
    text: str = json.loads(value) if value.startswith('"') else ""
    return text if "\n" in text and text == in_text(text) else None


def _json_to_type(text: str) -> str | None:
    """Return advice for a constant of Python or a text without double quotes; else None."""
    typed = text.strip()
    with suppress(ValueError, RecursionError):
        json.loads(typed)
        # It is JSON, and breaks another rule.
        return None
    with suppress(ValueError, RecursionError):
        json.loads(typed, strict=False)
        return "tick Plain text and leave out the quotes, or type \\n for a line break"
    if typed.startswith(("{", "[", '"')):
        return None
    if constant := _CONSTANTS.get(typed.lower()):
        return f"this field takes JSON, so type {constant}"
    if len(typed) > 1 and typed[0] == typed[-1] == "'":
        typed = typed[1:-1]
    # Not cut: the user copies it.
    quoted = in_line(json.dumps(typed, ensure_ascii=False))
    return f"tick Plain text. In JSON a text needs double quotes, so type {quoted}"


def _quoted(text: str) -> str:
    return text if len(text) <= QUOTED else f"{text[:QUOTED]}…"
