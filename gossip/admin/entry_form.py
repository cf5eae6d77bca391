"""The form of an entry: its key, its value as JSON, and the version that the user saw."""

import json
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
from django import forms

from gossip import services
from gossip.core.errors import (
    EntryFault,
    GossipError,
    WriteRefused,
    WriteUnanswered,
    WriteUnconfirmed,
)
from gossip.core.replica.canonical_json import Loss, losses, normalise
from gossip.models import EntryRow
from gossip.utils.escaping import in_line, in_text, literal

READABLE: Final = 100_000
"""Characters of a value that may be shown indented, which makes deeply nested ones far longer."""
QUOTED: Final = 1_000
"""Characters of a value that a message quotes."""
_CONSTANTS: Final = {"true": "true", "false": "false", "none": "null", "null": "null"}


class EntryForm(forms.ModelForm):  # type: ignore[type-arg]  # not generic at run time
    """Writes the entry while Django validates the form.

    So a refusal of the node is an error of the form, and the user's input stays.
    """

    # Spaces at the ends belong to the key.
    key = forms.CharField(
        strip=False, widget=forms.TextInput(attrs={"size": 80, "autocapitalize": "none"})
    )

    value = forms.CharField(
        label="Value, as JSON",
        help_text='For example true, 42 or "a text".',
        strip=False,
        widget=forms.Textarea(attrs={"rows": 16, "cols": 90, "spellcheck": "false"}),
    )

    seen = forms.IntegerField(required=False, widget=forms.HiddenInput)
    """The version to replace; 0: only if the key has no value; left out: any version."""

    unconfirmed: WriteUnconfirmed | None = None
    """Set if the entry is written, but has too few copies."""
    lost: Sequence[Loss] = ()
    """What the node changes in the value."""

    class Meta:
        model = EntryRow
        fields = ("key", "value")

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.initial["seen"] = self.instance.version or 0
        if self.instance.value is not None:
            self.initial["value"] = in_text(indented(self.instance.value))

    def clean_key(self) -> str:
        """Return the key if it is valid."""
        try:
            return services.checked_key(self.cleaned_data["key"])
        except EntryFault as fault:
            raise forms.ValidationError(str(fault)) from None

    def clean_value(self) -> str:
        """Return the value if it is valid."""
        text: str = self.cleaned_data["value"]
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
            self._write(key, given["value"], given["seen"])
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
            raise self._conflict_error(key) from None

    def _remaining_ttl(self) -> float | None:
        """Return the seconds until the entry expires: a write without them ends its expiry."""
        ends = self.instance.expires_at
        return None if ends is None else max(1.0, ends / 1000 - time.time())

    def _conflict_error(self, key: str) -> forms.ValidationError:
        """Return an error with the current value; saving again replaces that value."""
        now = services.get(key)
        seen = 0 if now is None else now.version
        # The form is shown again with this version.
        self.data = {**self.data, self.add_prefix("seen"): str(seen)}
        if now is None or now.value is None:
            holds = "it was deleted"
        else:
            holds = f"it is now {_quoted(now.value.decode())}, by {now.origin or 'somebody'}"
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


def _json_to_type(text: str) -> str | None:
    """Return advice for a constant of Python or a text without double quotes; else None."""
    typed = text.strip()
    with suppress(ValueError, RecursionError):
        json.loads(typed)
        # It is JSON, and breaks another rule.
        return None
    if typed.startswith(("{", "[", '"')):
        return None
    if constant := _CONSTANTS.get(typed.lower()):
        return f"this field takes JSON, so type {constant}"
    if len(typed) > 1 and typed[0] == typed[-1] == "'":
        typed = typed[1:-1]
    quoted = in_line(_quoted(json.dumps(typed, ensure_ascii=False)))
    return f"a text needs double quotes in JSON, so type {quoted}"


def _quoted(text: str) -> str:
    return text if len(text) <= QUOTED else f"{text[:QUOTED]}…"
