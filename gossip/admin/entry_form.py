"""The admin's form for adding or changing an entry."""

import json
import time
from copy import copy
from datetime import UTC, datetime, tzinfo
from itertools import product
from math import inf
from typing import Any, Final

import msgspec
from django import forms
from django.conf import settings
from django.db import transaction
from django.utils import timezone
from django.utils.html import format_html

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
from gossip.dashboard.rows import moment
from gossip.models import EntryRow
from gossip.services.writes import set_keeping_expiry
from gossip.texts.escaping import in_line, literal

REPEAT_SECONDS: Final = 60
"""The time limit for recognizing a double click on the add page, in seconds.

If a user without the change permission adds the same key and value again within this time, the form
reports that the entry is already saved. After this time, it shows a "key exists" error.
"""
_IN_TRANSACTION: Final = (
    "Nothing was changed, because this request's own transaction has locked the node's database."
    " Call super().save_model() outside of transaction.atomic()."
)


def has_value(row: EntryRow) -> bool:
    """Return True unless the entry is deleted or has expired."""
    return row.value is not None and (row.expires_at or inf) > time.time() * 1000


def _zone() -> tzinfo:
    """Return the time zone in which `moment()` shows times."""
    return timezone.get_current_timezone() if settings.TIME_ZONE else UTC


def _expiry_text(millis: int | None) -> str:
    """Return an expiry as the form shows it, which is to the second and without the time zone."""
    return "" if millis is None else moment(millis).rpartition(" ")[0]


def _parsed_time(text: str) -> datetime:
    """Parse a time in ISO format, which may end with `UTC` or another name that `moment()` adds."""
    bare, _, name = text.rpartition(" ")
    if name.isalpha() and (naive := datetime.fromisoformat(bare)).tzinfo is None:
        for zone, fold in product((_zone(), UTC), (0, 1)):
            if (when := naive.replace(tzinfo=zone, fold=fold)).tzname() == name.upper():
                # Keep only the offset, which is unambiguous even while the clocks change.
                return datetime.fromisoformat(when.isoformat())
    return datetime.fromisoformat(text)


class _MultilineField(forms.CharField):
    def to_python(self, value: Any) -> Any:
        """Convert line breaks to LF, because browsers submit every line break as CRLF."""
        return (super().to_python(value) or "").replace("\r\n", "\n")


class EntryForm(forms.ModelForm):  # type: ignore[type-arg]  # not generic at run time
    """A form for an entry. `EntryAdmin.save_model()` writes it, after all validation."""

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

    # This is a text field, because a browser submits a partly filled date picker as empty.
    expiry = forms.CharField(required=False, label="Expires")

    seen = forms.IntegerField(required=False, widget=forms.HiddenInput)
    """The version of the entry that the user last saw, or 0 if the key had no value.

    The write fails if the entry has changed since. If this field is empty, a user with the change
    permission overwrites any version.
    """

    seen_key = forms.CharField(required=False, strip=False, widget=forms.HiddenInput)
    """The key that the add page last reported as already existing. `seen` is that key's version."""

    may_change = True
    """Whether the user has the change permission. Without it, no value is ever overwritten."""
    rejected: tuple[forms.ValidationError, Any] | None = None
    """Why the node rejected this request's write, and the data with which to show the form."""
    written: tuple[str, ...] = ()
    """The fields that `write()` has changed. It is empty if nothing was written."""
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
        self.initial["expiry"] = _expiry_text(row.expires_at)
        self.fields["expiry"].help_text = f"YYYY-MM-DD HH:MM in {_zone()}, or empty for never."
        if self.is_bound and "value" in self.fields:
            # admin_entries.js then asks before the user leaves the page.
            self.fields["value"].widget.attrs["data-unsaved"] = True
        if row.pk:
            # After Back or a reload, a browser would restore the typed text but not the version in
            # `seen`, so saving would overwrite a value that the user has never seen.
            for field in self.fields.values():
                field.widget.attrs["autocomplete"] = "off"

    @property
    def changed_data(self) -> list[str]:
        """The fields that the admin's history lists as changed.

        Form fields such as `seen` and `as_text` are left out, because they aren't stored in the
        entry.
        """
        return list(self.written)

    @property
    def entry_key(self) -> str:
        """The key, on the add page and on the change page. It is empty if the key is invalid."""
        # An existing row's key was escaped for use in URLs, so unescape it with `literal()`.
        is_new = "key" in self.fields
        return self.cleaned_data.get("key", "") if is_new else literal(self.instance.key)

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

    def clean_expiry(self) -> int | None:
        """Return the expiry as Unix time in milliseconds, or None if the entry never expires."""
        text, millis = self.cleaned_data["expiry"], self.instance.expires_at
        if self.add_prefix("expiry") not in self.data:
            # The page doesn't have this field, so keep the expiry.
            return millis if self._has_value else None
        if not text:
            return None
        if text != self.initial["expiry"]:
            try:
                when = _parsed_time(text)
            except ValueError:
                raise forms.ValidationError("Enter the time as YYYY-MM-DD HH:MM.") from None
            when = when.replace(tzinfo=when.tzinfo or _zone())
            if when.utcoffset() != when.replace(fold=1).utcoffset():
                raise forms.ValidationError(
                    "The clocks change at this time, so it occurs twice or not at all. Enter"
                    f" another time, or add an offset from UTC, such as {when:%:z}."
                )
            millis = int(when.timestamp() * 1000)
            if millis > (latest := int(time.time() + services.LONGEST_TTL) * 1000):
                raise forms.ValidationError(f"Enter a time before {moment(latest)}.")
        if millis <= time.time() * 1000:
            raise forms.ValidationError(
                "This time has passed. Enter a later one, or clear the field to remove the expiry."
            )
        return int(millis)

    def full_clean(self) -> None:
        """Validate the form, and add the reason if the node has rejected the write."""
        super().full_clean()
        if self.rejected is not None:
            error, self.data = self.rejected
            self.add_error(None, error)

    def write(self, key: str, value: str) -> None:
        """Write the entry through `gossip.services`, or raise `ValidationError`."""
        cleaned = self.cleaned_data
        # After a conflict on the add page, the user may have entered a different key. In that case,
        # ignore the version in `seen`, which belongs to the previous key. If the versions happened
        # to match, we would overwrite a value that the user has never seen.
        is_other_key = cleaned["seen_key"] not in {"", self.entry_key}
        seen = cleaned["seen"] if self.may_change and not is_other_key else 0
        try:
            self._write(key, value.encode(), seen)
        except WriteUnanswered as unknown:
            raise forms.ValidationError(explain(unknown)) from None
        except GossipError as error:
            is_locked = isinstance(error, WriteRefused) and "is locked" in str(error)
            if is_locked and not transaction.get_autocommit(settings.GOSSIP.database_alias):
                raise forms.ValidationError(_IN_TRANSACTION) from None
            raise forms.ValidationError(explain(error, "Nothing was changed: ")) from None

    def validate_unique(self) -> None:
        """Skip Django's check, because the node decides whether the key already exists."""

    def _write(self, key: str, value: bytes, seen: int | None) -> None:
        """Write the value, unless the entry already has it or has changed since version `seen`."""
        before = services.get(key) if self._has_value else None
        if self._is_already_stored(before, value):
            return
        only_if = services.AtVersion(seen) if seen else services.Absent()
        expiry, raw = self.cleaned_data.get("expiry"), msgspec.Raw(value)
        try:
            if expiry and before and (before.version, before.expires_at) == (seen, expiry):
                set_keeping_expiry(key, raw, only_if)
            else:
                ttl = None if expiry is None else max(0.001, expiry / 1000 - time.time())
                services.set(key, raw, ttl=ttl, only_if=None if seen is None else only_if)
        except WriteUnconfirmed as warning:
            self.unconfirmed = warning
        except WriteRefused as refusal:
            if refusal.reason != "condition":
                raise
            current = services.get(key)
            if not self._is_already_stored(current, value):
                raise self._conflict_error(current, value) from None
            # The entry already has this value, probably because the user double-clicked Save and
            # the first request wrote it. Don't report a conflict.
            return
        if before is None or self._has_same_expiry(before):
            self.written = ("value",)
        else:
            self.written = ("expiry",) if before.raw == value else ("value", "expiry")

    def _is_already_stored(self, current: Entry | None, value: bytes) -> bool:
        """Return True if the form should report that the entry is already saved with this value."""
        # Without a worker, `current` comes from the database, and may be out of date.
        if current is None or current.raw != value or services.stale_for():
            return False
        if not self._has_same_expiry(current):
            return False
        # A user without the change permission may not be allowed to view values either. The
        # "already saved" message would confirm a guessed value, so return True for such a user only
        # if the entry was written recently.
        return self.may_change or time.time() - current.timestamp / 1000 < REPEAT_SECONDS

    def _has_same_expiry(self, entry: Entry) -> bool:
        """Compare to within a second, because the node computes the expiry from a duration."""
        return abs((entry.expires_at or 0) - (self.cleaned_data.get("expiry") or 0)) < 1000

    def _conflict_error(self, current: Entry | None, value: bytes) -> forms.ValidationError:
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
        if current.raw == value and not self._has_same_expiry(current):
            # This may be the user's own write, because a delay on the way postpones its expiry.
            stored = f"expires at {moment(at)}" if (at := current.expires_at) else "never expires"
            return forms.ValidationError(
                f"The entry already has this value, but it {stored}. Save again to change that."
            )
        cause = (
            "this key already exists"
            if "key" in self.fields
            else "somebody else changed this entry while you were editing it"
        )
        writer = member_names().get(current.origin or "", current.origin or "an unknown node")
        expiry = ""
        if current.expires_at is not None and not self._has_same_expiry(current):
            effect = "replaces" if self.cleaned_data.get("expiry") else "removes"
            expiry = f" That also {effect} its expiry, {moment(current.expires_at)}."
        elif not self._has_same_expiry(current):
            expiry = " That also makes it expire, although it has no expiry now."
        return forms.ValidationError(
            format_html(
                "Nothing was saved, because {}. Save again to replace the value that {} wrote.{}"
                ' Its current value is <span class="quoted-value" tabindex="0">{}</span>',
                cause,
                in_line(writer),
                expiry,
                for_editing(current.raw.decode())[0],
            )
        )
