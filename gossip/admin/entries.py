"""The model admin for entries, which reads the database and writes through `gossip.services`.

The database contains the node's own writes as soon as they are acknowledged, and entries from
peers usually 50 to 250 ms after they arrive. If a row is damaged, the admin displays only its key.
"""

from functools import partial
from typing import Any, Final
from urllib.parse import unquote

from django.contrib import admin, messages
from django.contrib.admin.models import DELETION, LogEntry
from django.contrib.admin.utils import quote
from django.contrib.admin.utils import unquote as unquote_id
from django.contrib.admin.views.main import ChangeList
from django.core.exceptions import (
    BadRequest,
    ImproperlyConfigured,
    PermissionDenied,
    ValidationError,
)
from django.db import DatabaseError, router
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.urls import reverse
from django.utils.html import format_html

from gossip import services
from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, alias
from gossip.admin.entry_delete import delete_confirmed, delete_selected
from gossip.admin.entry_form import EntryForm, has_value
from gossip.admin.entry_list import (
    COLUMN_FILTERS,
    NOT_CAUGHT_UP,
    EntryActionForm,
    EntryList,
    has_caught_up,
    intact_entries,
)
from gossip.admin.entry_table import prepare_table
from gossip.admin.entry_value import for_editing
from gossip.admin.hints import explain
from gossip.admin.live import GossipAdmin, has_worker, member_names, warn_about_health
from gossip.core.errors import GossipError, Unsure, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.dashboard.rows import moment, preview, short_id
from gossip.models import EntryRow
from gossip.stores.damage import damaged_keys
from gossip.texts.escaping import in_text, literal, visible

LISTED_VALUE_LENGTH: Final = 80
"""The number of characters of a value that the list displays."""
LISTED_KEY_LENGTH: Final = 100
"""The number of characters of a key that the list displays. A key can have up to 512 bytes."""


class _Unchanged(Exception):
    """Raised by `save_model()` so that Django doesn't log or report a write that didn't happen."""

    def __init__(self, key: str) -> None:
        super().__init__(key)
        self.key = key


class _Rejected(Exception):
    """Raised by `save_model()` with an error and the form's data, to show the form again."""


class EntryAdmin(GossipAdmin):
    """The admin pages that list, add, change and delete entries.

    The list is sorted by key, and uses the index on that column. A sidebar filter can cause a full
    table scan.

    A subclass can override `get_queryset()` and `has_delete_permission()` to restrict users to some
    of the entries. The action that deletes selected entries obeys both methods. The add form obeys
    neither, so restrict it with `clean_key()`, as docs/operating/admin.md shows.
    """

    class Media:
        css = {"all": ("gossip/admin_entries.css",)}  # noqa: RUF012  # Django requires a dictionary.
        js = ("gossip/admin_entries.js",)

    form = EntryForm
    list_per_page = 100
    list_filter = (changelist.AfterKeyFilter, changelist.BeforeKeyFilter, *COLUMN_FILTERS)
    show_full_result_count = False
    list_display = ("shown_key", "preview", "listed_time")
    list_display_links = ("shown_key",)
    # Only the key has an index. Sorting by another column would read the whole table.
    sortable_by = ("shown_key",)
    ordering = ("key",)
    search_fields = ("key",)
    search_help_text = (
        f"Search for the beginning of a key, in any case. The list shows up to {MAX_ROWS:,} keys,"
        " and its last page links to the next ones."
    )
    actions = (delete_selected,)
    action_form = EntryActionForm
    # django-unfold displays the link to the add page only if this is set.
    show_add_link = True
    change_list_template = "gossip/admin/entries.html"
    delete_confirmation_template = "gossip/admin/delete_entry.html"
    object_history_template = "gossip/admin/entry_history.html"

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Return the list, or an explanation if the node's tables can't be read."""
        prepare_table()
        try:
            context = {"title": "Entries", **(extra_context or {})}
            return super().changelist_view(request, context)
        except DatabaseError as error:
            return self.nothing_to_show(request, error)

    def warn(self, request: HttpRequest) -> None:
        """Add the health warning, and say if the values on the page may be out of date."""
        warn_about_health(request, without_worker="The values shown here may be out of date.")

    def lookup_allowed(self, lookup: str, value: str, request: HttpRequest) -> bool:  # noqa: ARG002
        """Allow only the list's filters. A regex lookup could hold the GIL and block the node."""
        return any(lookup == each.parameter_name for each in self.list_filter)

    def get_queryset(self, request: HttpRequest) -> QuerySet[EntryRow]:
        """Load only keys for the list. `get_changelist_instance()` loads the other columns."""
        rows: QuerySet[EntryRow] = super().get_queryset(request)
        match = request.resolver_match
        if match is not None and (match.url_name or "").endswith("_changelist"):
            return rows.only("key")
        return rows

    def get_changelist(self, request: HttpRequest, **kwargs: Any) -> type[ChangeList]:  # noqa: ARG002
        """Return `EntryList`, which limits the list to `MAX_ROWS` rows."""
        return EntryList

    def get_changelist_instance(self, request: HttpRequest) -> ChangeList:
        """Return the change list, with display data added to each row of the current page.

        `row.key` is escaped so that it is safe in URLs and forms. `row.entry` is the full entry, or
        None if the row is damaged, and `row.names` maps node IDs to member names.
        """
        page = super().get_changelist_instance(request)
        intact = intact_entries([row.key for row in page.result_list])
        names = member_names() if intact else {}
        for row in page.result_list:
            row.key, row.entry, row.names = alias(row.key), intact.get(row.key), names
        return page

    def get_object(self, request: HttpRequest, object_id: str, from_field: Any = None) -> Any:
        """Return the row whose escaped key is `object_id`, or None if there is no such row.

        Raises:
            PermissionDenied: The user may not view, change or delete entries. Django checks this
                only after loading the row, which would reveal whether the key exists.
            Unavailable: The row is damaged, or it's missing and the database may be behind.
        """
        if not (self.has_view_or_change_permission(request) or self.has_delete_permission(request)):
            raise PermissionDenied
        prepare_table()
        if _is_damaged(literal(object_id)):
            raise Unsure("damaged", f"the stored entry of {object_id!r} is damaged")
        row = super().get_object(request, literal(object_id), from_field)
        if row is None and not has_caught_up():
            raise Unsure("behind", NOT_CAUGHT_UP)
        if row is None and not has_worker():
            raise services.Unavailable(
                f"this node can't tell whether “{object_id}” exists, because its worker doesn't"
                " respond"
            )
        if row is not None:
            row.key, row.value = alias(row.key), row.value and in_text(row.value)
        return row

    @admin.display(description="key", ordering="key")
    def shown_key(self, row: EntryRow) -> str:
        """Return the key, truncated to `LISTED_KEY_LENGTH` characters."""
        key = literal(row.key)
        if len(key) <= LISTED_KEY_LENGTH:
            return visible(key)
        start = visible(key[:LISTED_KEY_LENGTH])
        return format_html('<span title="{}">{}…</span>', visible(key), start)

    @admin.display(description="value")
    def preview(self, row: EntryRow) -> str:
        """Return the beginning of the value, or the reason why there is no value."""
        entry = _listed_entry(row)
        if entry is None or entry.raw is None:
            return format_html("<em>{}</em>", "damaged" if entry is None else "deleted")
        if not entry.lasts(changelist.now()):
            return format_html("<em>{}</em>", "expired")
        return preview(entry.raw, LISTED_VALUE_LENGTH)

    @admin.display(description="written")
    def listed_time(self, row: Any) -> str | None:
        """Combine the time, writer and expiry in one column, to leave room for key and value."""
        if (entry := _listed_entry(row)) is None:
            return None
        origin = entry.origin or "unknown"
        return format_html(
            '<span>{}<span class="quiet entry-detail" title="version {}">by {}</span>'
            '<span class="quiet entry-detail">{}</span></span>',
            self.written(entry),
            entry.version,
            row.names.get(origin) or visible(short_id(origin)),
            "" if entry.expires_at is None else f"expires {self.expires(entry)}",
        )

    @admin.display(description="value")
    def readonly_value(self, row: EntryRow) -> str:
        """Return the value for a user who can't change it, formatted as it is in the form."""
        if row.value is None:
            return self.get_empty_value_display()
        return format_html('<pre class="entry-value">{}</pre>', for_editing(row.value)[0])

    @admin.display(description="written")
    def written(self, row: EntryRow | Entry) -> str:
        """Return the time of the last write, according to the writer's clock."""
        return moment(row.timestamp)

    @admin.display(description="expires")
    def expires(self, row: EntryRow | Entry) -> str:
        """Return the time at which the entry expires."""
        return "never" if row.expires_at is None else moment(row.expires_at)

    @admin.display(description="writer")
    def writer(self, row: EntryRow) -> str:
        """Return the writer's name, if it is known, and its node ID."""
        name, origin = member_names().get(row.origin or "", ""), visible(row.origin or "unknown")
        return format_html('{} <div class="quiet">{}</div>', name, origin)

    def get_readonly_fields(self, _request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Make everything except the value and the expiry read-only once the entry exists."""
        if obj is None:
            return ()
        return "key", "readonly_value", "version", "written", "writer", "expires"

    def get_fields(self, request: HttpRequest, obj: Any = None) -> tuple[Any, ...]:
        """Return the fields of the add page, the change page or the read-only page."""
        editable = "value", "as_text", "expiry", "seen"
        if obj is None:
            return "key", *editable, "seen_key"
        may_change = self.has_change_permission(request, obj)
        value = editable if may_change else ("readonly_value", "expires")
        return "key", *value, "version", "written", "writer"

    def get_form(self, request: HttpRequest, *arguments: Any, **options: Any) -> Any:
        """Return the form class, with `may_change` set from the user's change permission.

        Setting a class attribute is safe, because Django creates a new class for each request.
        """
        form: Any = super().get_form(request, *arguments, **options)
        form.may_change = self.has_change_permission(request)
        form.rejected = vars(request).get("gossip_rejected")
        return form

    def changeform_view(
        self,
        request: HttpRequest,
        object_id: Any = None,
        form_url: str = "",
        extra_context: Any = None,
    ) -> Any:
        """Add or change an entry without Django's transaction.

        SQLite allows only one writer at a time. The transaction would hold the write lock while
        this view waits for the node, which needs the same lock to store the entry.
        """
        # A WSGI server ends the body early if the browser disconnects, which would cut the value.
        is_form = request.content_type == "application/x-www-form-urlencoded"
        if is_form and len(request.body) < int(request.META.get("CONTENT_LENGTH") or 0):
            raise BadRequest("The form is incomplete.")
        view: Any = self._changeform_view  # type: ignore[attr-defined]  # left out of the stubs
        # Decode the ID a second time, because the link in Django's success message is
        # percent-encoded twice. This can't alter a key that contains `%`, because the admin escapes
        # that character as `_25`.
        object_id = object_id and unquote(object_id)
        try:
            try:
                response = view(request, object_id, form_url, extra_context)
            except _Rejected as rejected:
                # Django can't show the form after `save_model()`, so run the view a second time.
                vars(request)["gossip_rejected"] = rejected.args
                response = view(request, object_id, form_url, extra_context)
        except _Unchanged as unchanged:
            return self._report_unchanged(request, unchanged.key)
        except services.Unavailable as error:
            return self._report_error(request, error)
        context = getattr(response, "context_data", {})
        if (row := context.get("original")) is not None and not has_value(row):
            context["show_delete"] = False
            if request.method != "POST":
                self._report_missing_value(request, row)
        return response

    def delete_view(self, request: HttpRequest, object_id: str, extra_context: Any = None) -> Any:
        """Delete an entry without Django's transaction.

        On SQLite, the transaction would hold the write lock that the node needs to store the
        deletion.
        """
        view: Any = self._delete_view  # type: ignore[attr-defined]  # left out of the stubs
        try:
            return view(request, object_id, extra_context)
        except services.UnknownKey:
            # The second request of a double click also ends up here.
            messages.info(request, f"The entry “{unquote_id(object_id)}” is already deleted.")
            return self._redirect_to_list(request)
        except GossipError as error:
            if getattr(error, "reason", "") != "condition":
                return self._report_error(request, error)
            messages.error(request, "Nothing was deleted, because somebody changed this entry.")
            return HttpResponseRedirect(request.get_full_path())

    def render_delete_form(self, request: HttpRequest, context: dict[str, Any]) -> HttpResponse:
        """Show the value on the confirmation page, if the user may view it."""
        row = context["object"]
        context["may_view"] = self.has_view_or_change_permission(request, row)
        if has_value(row) and self.has_view_permission(request, row):
            context["value"] = for_editing(row.value)[0]
        return super().render_delete_form(request, context)

    def save_model(self, request: HttpRequest, obj: EntryRow, form: Any, change: bool) -> None:
        """Write the entry through the node. An override must call this, outside any transaction.

        If nothing is written, this raises an exception that `changeform_view()` handles.
        """
        try:
            form.write(literal(obj.key) if change else obj.key, obj.value)
        except ValidationError as error:
            raise _Rejected(error, form.data) from None
        if form.unconfirmed is not None:
            messages.warning(request, explain(form.unconfirmed))
        if not change:
            obj.key = alias(obj.key)
        if not form.written:
            raise _Unchanged(obj.key)

    def save_related(self, request: HttpRequest, form: Any, formsets: Any, change: bool) -> None:
        """Refuse to log and report a save if an override of `save_model()` wrote nothing."""
        if not form.written:
            raise ImproperlyConfigured(
                f"The entry wasn't saved. {type(self).__name__}.save_model() must call"
                " super().save_model(), and must not catch its exceptions."
            )
        super().save_related(request, form, formsets, change)

    def delete_model(self, request: HttpRequest, obj: EntryRow) -> None:
        """Delete the entry through the node, which replicates the deletion, and then log it."""
        # Django logs deletions without a message, because a deleted object has no history page. A
        # deleted entry still has a history page, so add a message to avoid an empty line there.
        log: Any = partial(
            LogEntry.objects.log_actions, request.user.pk, [obj], DELETION, "Deleted."
        )
        try:
            delete_confirmed(request, obj)
        except services.WriteUnconfirmed:
            log()
            raise
        log()

    def log_deletions(self, _request: HttpRequest, _rows: Any) -> list[LogEntry]:
        """Log nothing, because Django calls this before the deletion, which can still fail."""
        return []

    def _report_missing_value(self, request: HttpRequest, row: EntryRow) -> None:
        text = "This entry is deleted." if row.value is None else "This entry has expired."
        if self.has_change_permission(request, row):
            text += " Save a value to create it again."
        messages.warning(request, text)

    def _report_unchanged(self, request: HttpRequest, key: str) -> HttpResponse:
        """Tell the user that the entry already has this value, and redirect as after a save."""
        messages.info(request, f"The entry “{key}” is already saved with this value.")
        if "_addanother" in request.POST:
            url = self.url("entryrow_add")
        elif "_continue" in request.POST and self.has_view_or_change_permission(request):
            site = self.admin_site.name
            url = reverse("admin:gossip_entryrow_change", args=[quote(key)], current_app=site)
        else:
            return self._redirect_to_list(request)
        return HttpResponseRedirect(f"{url}?{request.GET.urlencode()}".removesuffix("?"))

    def _report_error(self, request: HttpRequest, error: GossipError) -> HttpResponse:
        # Don't say "Nothing was changed" if the node didn't respond, or if too few peers confirmed
        # the write. In both cases the write may have been stored, as the error's message explains.
        maybe_stored = isinstance(error, WriteUnanswered | services.WriteUnconfirmed)
        prefix = "" if maybe_stored or request.method == "GET" else "Nothing was changed: "
        messages.error(request, explain(error, prefix))
        return self._redirect_to_list(request)

    def _redirect_to_list(self, request: HttpRequest) -> HttpResponse:
        """Redirect to the list of entries, keeping its search and filters.

        A user who may not view the list is redirected to the admin's index page instead.
        """
        return self.response_post_save_change(request, None)


def _listed_entry(row: EntryRow) -> Entry | None:
    """Return the entry that `get_changelist_instance()` attached, or None if it is damaged."""
    entry: Entry | None = row.entry  # type: ignore[attr-defined]  # added for the list
    return entry


def _is_damaged(key: str) -> bool:
    if EntryRow.objects.filter(key=key).exists():
        return key not in intact_entries([key])
    return damaged_keys(router.db_for_read(EntryRow)).filter(key=key).exists()
