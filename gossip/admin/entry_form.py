"""The admin's form for adding or changing an entry."""

import json
import time
from copy import copy
from math import inf
from typing import Any, Final

import msgspec
from django import forms

from gossip import services
from gossip.admin.entry_value import explain_invalid, for_editing
from gossip.admin.hints import explain
from gossip.admin.live import member_names
from gossip.core.errors import (
    EntryFault,
    GossipError,
    WriteRefused,
    WriteUnanswered,
    WriteUnconfirmed,
)
from gossip.core.replica.canonical_json import exact
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.utils.escaping import in_line, literal

MAX_QUOTED_LENGTH: Final = 1_000
"""The number of characters of the current value that a conflict message includes."""
REPEAT_SECONDS: Final = 60
"""The time limit for recognizing a double click on the add page, in seconds.

If a user without the change permission adds the same key and value again within this time, the form
reports that the entry is already saved. After this time, it shows a "key exists" error.
"""


def has_value(row: EntryRow) -> bool:
    """Return True unless the entry is deleted or has expired."""
    return row.value is not None and (row.expires_at or inf) > time.time() * 1000


class _MultilineField(forms.CharField):
    def to_python(self, value: Any) -> Any:
        """Convert line breaks to LF, because browsers submit every line break as CRLF."""
        return (super().to_python(value) or "").replace("\r\n", "\n")


class EntryForm(forms.ModelForm):  # type: ignore[type-arg]  # not generic at run time
    """A form that writes the entry during validation.

    If the node rejects the write, Django therefore displays the form again, with the reason and
    with the user's input.
    """

    # Leading and trailing spaces are part of the key.
    key = forms.CharField(
        strip=False, widget=forms.TextInput(attrs={"size": 80, "autocapitalize": "none"})
    )

    # The field is optional, because with "Plain text" selected, an empty field stores an empty
    # string. `clean_value()` rejects an empty field otherwise.
    value = _MultilineField(
        required=False,
        help_text='Enter JSON, such as true, 42 or "hello", or select “Plain text”.',
        strip=False,
        widget=forms.Textarea(attrs={"rows": 12, "cols": 90, "spellcheck": "false"}),
    )

    as_text = forms.BooleanField(
        required=False,
        label="Plain text",
        help_text="Store the value as a string, exactly as you typed it. Don't add quotes.",
    )

    seen = forms.IntegerField(required=False, widget=forms.HiddenInput)
    """The version of the entry that the user last saw, or 0 if the key had no value.

    The write fails if the entry has changed since. If this field is empty, a user with the change
    permission overwrites any version.
    """

    seen_key = forms.CharField(required=False, strip=False, widget=forms.HiddenInput)
    """The key that the add page last reported as already existing. `seen` is that key's version."""

    may_change = True
    """Whether the user has the change permission. Without it, no value is ever overwritten."""
    unchanged = False
    """True if nothing was written because the entry already had the submitted value."""
    unconfirmed: WriteUnconfirmed | None = None
    """Set if the entry was written, but too few other nodes confirmed their copy."""

    class Meta:
        model = EntryRow
        fields = ("key", "value")

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        row = self.instance
        self._has_value = has_value(row)
        # For a deleted or expired entry, use 0, which means "write only if the key has no value".
        # The version of such an entry is unreliable, because the node removes old tombstones and
        # replaces expired entries with tombstones.
        self.initial["seen"] = row.version if self._has_value else 0
        if row.value is not None:
            self.initial["value"], self.initial["as_text"] = for_editing(row.value)
        if row.pk:
            # After Back or a reload, a browser would restore the typed text but not the version in
            # `seen`, so saving would overwrite a value that the user has never seen.
            for field in self.fields.values():
                field.widget.attrs["autocomplete"] = "off"

    @property
    def changed_data(self) -> list[str]:
        """The fields that the admin's history lists as changed: `["value"]`, or an empty list.

        Form fields such as `seen` and `as_text` are left out, because they aren't stored in the
        entry.
        """
        return [] if self.unchanged else ["value"]

    def clean_key(self) -> str:
        """Check that the key is well-formed, and return it. The node may still refuse the write."""
        try:
            return services.checked_key(self.cleaned_data["key"])
        except EntryFault as fault:
            raise forms.ValidationError(f"This key can't be used: {fault}.") from None

    def clean_value(self) -> str:
        """Return the value as normalized JSON if it is valid."""
        text: str = self.cleaned_data["value"]
        if self["as_text"].data:
            text = json.dumps(text, ensure_ascii=False)
        elif not text.strip():
            raise forms.ValidationError(self.fields["value"].error_messages["required"])
        try:
            normalized = exact(text.encode(), services.LIMITS)
        except (EntryFault, UnicodeEncodeError) as fault:
            raise forms.ValidationError(explain_invalid(text, fault)) from None
        return normalized.decode()

    def clean(self) -> dict[str, Any]:
        """Write the entry through `gossip.services` if all fields are valid."""
        cleaned: dict[str, Any] = super().clean() or {}
        if self.errors:
            return cleaned
        # An existing row's key was escaped for use in URLs, so unescape it with `literal()`.
        key = cleaned.get("key") or literal(self.instance.key)
        # After a conflict on the add page, the user may have entered a different key. In that case,
        # ignore the version in `seen`, which belongs to the previous key. If the versions happened
        # to match, we would overwrite a value that the user has never seen.
        is_other_key = cleaned["seen_key"] not in {"", key}
        seen = cleaned["seen"] if self.may_change and not is_other_key else 0
        try:
            self._write(key, cleaned["value"].encode(), seen)
        except WriteUnconfirmed as warning:
            self.unconfirmed = warning
        except WriteUnanswered as unknown:
            raise forms.ValidationError(explain(unknown)) from None
        except GossipError as error:
            raise forms.ValidationError(explain(error, "Nothing was changed: ")) from None
        return cleaned

    def validate_unique(self) -> None:
        """Skip Django's check, because the node decides whether the key already exists."""

    def _write(self, key: str, value: bytes, seen: int | None) -> None:
        """Write the value, unless the entry already has it or has changed since version `seen`."""
        if self._has_value and self._is_already_stored(services.get(key), value):
            self.unchanged = True
            return
        only_if = services.AtVersion(seen) if seen else services.Absent()
        try:
            services.set(
                key,
                msgspec.Raw(value),
                ttl=self._remaining_ttl(),
                only_if=None if seen is None else only_if,
            )
        except WriteRefused as refusal:
            if refusal.reason != "condition":
                raise
            current = services.get(key)
            if not self._is_already_stored(current, value):
                raise self._conflict_error(current) from None
            # The entry already has this value, probably because the user double-clicked Save and
            # the first request wrote it. Don't report a conflict.
            self.unchanged = True

    def _is_already_stored(self, current: Entry | None, value: bytes) -> bool:
        """Return True if the form should report that the entry is already saved with this value."""
        # Without a worker, `current` comes from the database, and may be out of date.
        if current is None or current.raw != value or services.stale_for():
            return False
        if current.expires_at is not None and self._remaining_ttl() is None:
            # The user wants a permanent entry, but the current one will expire.
            return False
        # A user without the change permission may not be allowed to view values either. The
        # "already saved" message would confirm a guessed value, so return True for such a user only
        # if the entry was written recently.
        return self.may_change or time.time() - current.timestamp / 1000 < REPEAT_SECONDS

    def _remaining_ttl(self) -> float | None:
        """Return the entry's remaining seconds (at least 1), or None if it has no expiry or value.

        The form passes this TTL with the new value. Otherwise, editing would remove the expiry.
        """
        expires_at = self.instance.expires_at if self._has_value else None
        return None if expires_at is None else max(1.0, expires_at / 1000 - time.time())

    def _conflict_error(self, current: Entry | None) -> forms.ValidationError:
        """Return an error that describes the current entry, and let the next save overwrite it.

        A user without the change permission is told only that the key exists, and can't overwrite
        the entry.
        """
        if not self.may_change:
            return forms.ValidationError(
                "Nothing was saved, because this key already exists and you don't have permission"
                " to change entries."
            )
        # Use `copy()` to get a mutable QueryDict. `{**self.data}` would turn every value into a
        # list.
        data: Any = copy(self.data)
        data[self.add_prefix("seen")] = str(0 if current is None else current.version)
        data[self.add_prefix("seen_key")] = self.cleaned_data.get("key", "")
        self.data = data
        if current is None or current.raw is None:
            return forms.ValidationError(
                "Nothing was saved, because this entry was deleted or expired while you were"
                " editing it. Save again to create it with your value."
            )
        cause = (
            "this key already exists"
            if "key" in self.fields
            else "somebody else changed this entry while you were editing it"
        )
        writer = member_names().get(current.origin or "", current.origin or "an unknown node")
        value = current.raw.decode()
        quoted = value if len(value) <= MAX_QUOTED_LENGTH else f"{value[:MAX_QUOTED_LENGTH]}…"
        return forms.ValidationError(
            in_line(
                f"Nothing was saved, because {cause}. Its current value is {quoted}, written by"
                f" {writer}. Save again to replace that value with yours."
            )
        )
