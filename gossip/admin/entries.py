"""The admin of entries: it reads the database, and writes through the services.

The table has the node's own writes once they are acknowledged, and entries from peers some 50 ms
after they arrive. The admin shows nothing of a damaged row but its key.
"""

from contextlib import suppress
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

from django.contrib import admin, messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME, ActionForm
from django.contrib.admin.models import DELETION, LogEntry
from django.contrib.admin.views.main import ChangeList
from django.db import DatabaseError, router
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.utils.html import format_html

from gossip import services
from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, alias
from gossip.admin.entry_form import EntryForm
from gossip.admin.live import NO_NODE, GossipAdmin, member_names
from gossip.core.errors import GossipError, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.dashboard.rows import moment, preview, short_id
from gossip.models import EntryRow
from gossip.services import dispatch
from gossip.stores.damage import damaged_keys
from gossip.stores.integrity import RowDamaged, entry_from_row
from gossip.stores.row_scan import select_keys
from gossip.stores.sync_status import stored_sync_status
from gossip.utils.escaping import in_line, in_text, literal, visible

PREVIEW: Final = 80
"""Characters of a value that a list shows."""
SHOWN: Final = 100
"""Characters of a key that a list shows; a key may have 512 bytes."""
_INCOMPLETE: Final = "this node has not caught up with its cluster"
_BY_COLUMNS: Final = (changelist.StateFilter, changelist.WrittenFilter, changelist.WriterFilter)


# It has the name of Django's own action, which would delete rows, and so replaces it.
@admin.action(description="Delete the selected entries, on all nodes…", permissions=["delete"])
def delete_selected(
    model_admin: "EntryAdmin", request: HttpRequest, _rows: QuerySet[EntryRow]
) -> HttpResponse | None:
    """Ask for confirmation, then delete the selected entries through the services."""
    if request.POST.get("select_across") == "1":
        # This selects all rows of the table, also those after the last page.
        messages.error(request, "Nothing was deleted: select the entries of one page at a time.")
        return None
    # Django has looked the aliases up as if they were keys.
    keys = map(literal, request.POST.getlist(ACTION_CHECKBOX_NAME))
    stored = EntryRow.objects.filter(key__in=keys, value__isnull=False).order_by("key")
    chosen = [EntryRow(key=alias(key)) for key in stored.values_list("key", flat=True)]
    if request.POST.get("confirmed") != "yes":
        return model_admin.page(
            request, "delete_entries", title="Delete these entries?", keys=chosen
        )
    deleted = 0
    try:
        for row in chosen:
            # Somebody else may have just deleted it.
            with suppress(services.UnknownKey):
                model_admin.delete_model(request, row)
                deleted += 1
    except GossipError as error:
        deleted += isinstance(error, services.WriteUnconfirmed)
        messages.error(request, in_line(f"Not all was done: {error}"))
    were = "entry was" if deleted == 1 else "entries were"
    messages.info(request, f"{deleted} {were} deleted.")
    return None


class EntryList(ChangeList):
    """The first `MAX_ROWS` keys that match the search and the filters."""

    def get_results(self, request: HttpRequest) -> None:
        """Find the keys once, so that counting and paging read no others."""
        if not _has_caught_up():
            messages.warning(request, f"Keys may be missing: {_INCOMPLETE}.")
        try:
            prefixes = changelist.case_variants(literal(self.query))
        except changelist.TooManyCaseVariants:
            messages.warning(request, "Keys have too many spellings of this, so case counts.")
            prefixes = [literal(self.query)]
        chosen = request.GET.keys() & {each.parameter_name for each in _BY_COLUMNS}
        keys = changelist.first_keys(
            self.queryset if chosen else None,
            prefixes,
            literal(request.GET.get("key__gt", "")),
            MAX_ROWS,
            descending=self.get_ordering(request, self.queryset)[0] == "-key",
        )
        self.queryset = self.queryset.filter(key__in=keys)
        super().get_results(request)

    def get_ordering_field(self, field_name: Any) -> Any:
        """Return the field, or None if it is not in `sortable_by`, whatever the URL requests."""
        if field_name not in (self.sortable_by or ()):
            return None
        return super().get_ordering_field(field_name)

    def behind(self) -> str:
        """Return the query string of a link to the rows beyond the last page.

        It is empty unless this is the last page of a full list in ascending order.
        """
        ascending = set(self.get_ordering_field_columns().values()) <= {"asc"}
        full = self.paginator.count == MAX_ROWS and self.page_num == self.paginator.num_pages
        if not (full and ascending):
            return ""
        last = getattr(self.result_list[len(self.result_list) - 1], self.pk_attname)
        return self.get_query_string({f"{self.pk_attname}__gt": last})


class _ActionForm(ActionForm):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        # The theme Unfold shows the button only once this attribute has told it of a choice.
        self.fields["action"].widget.attrs["x-model"] = "action"


class EntryAdmin(GossipAdmin):
    """The entries, in order of keys. The cost of the list does not grow with the table."""

    form = EntryForm
    list_per_page = 100
    list_filter = (changelist.AfterKeyFilter, *_BY_COLUMNS)
    show_full_result_count = False
    list_display = ("shown_key", "preview", "listed_time")
    list_display_links = ("shown_key",)
    # Only the column with an index: any other would sort the whole table.
    sortable_by = ("shown_key",)
    ordering = ("key",)
    search_fields = ("key",)
    search_help_text = (
        f"Finds keys by their beginning, in upper or lower case. The list shows {MAX_ROWS:,} keys"
        " at most, and its last page links to the next ones."
    )
    actions = (delete_selected,)
    action_form = _ActionForm
    # Without it, the theme Unfold has no link to add an entry.
    show_add_link = True
    change_list_template = "gossip/admin/entries.html"

    # Reading

    def changelist_view(self, request: HttpRequest, extra_context: Any = None) -> HttpResponse:
        """Return the list, or an explanation if the tables are missing or refused."""
        # In development this starts the node, which creates them.
        with suppress(*NO_NODE):
            dispatch.serving_port()
        dispatch.check_store()
        try:
            return super().changelist_view(request, extra_context)
        except DatabaseError as error:
            return self.nothing_to_show(request, error)

    def lookup_allowed(self, lookup: str, value: str, request: HttpRequest) -> bool:  # noqa: ARG002
        """Allow only the filters: a regular expression would hold the GIL and so block the node."""
        return any(lookup == each.parameter_name for each in self.list_filter)

    def get_queryset(self, request: HttpRequest) -> QuerySet[EntryRow]:
        """Return the rows; for a list only their keys: `get_changelist_instance` adds the rest."""
        rows: QuerySet[EntryRow] = super().get_queryset(request)
        match = request.resolver_match
        if match is not None and (match.url_name or "").endswith("_changelist"):
            return rows.only("key")
        return rows

    def get_changelist(self, request: HttpRequest, **kwargs: Any) -> type[ChangeList]:  # noqa: ARG002
        """Use `EntryList`."""
        return EntryList

    def get_changelist_instance(self, request: HttpRequest) -> ChangeList:
        """Return the list, with aliases and checked columns for the rows on its page."""
        page = super().get_changelist_instance(request)
        intact = _intact_entries([row.key for row in page.result_list])
        names = member_names() if intact else {}
        for row in page.result_list:
            row.key, row.entry, row.names = alias(row.key), intact.get(row.key), names
        return page

    def get_object(self, request: HttpRequest, object_id: str, from_field: Any = None) -> Any:
        """Return the row of a key, or None. Raises `Unavailable` if the node cannot tell."""
        dispatch.check_store()
        if _is_damaged(literal(object_id)):
            raise services.Unavailable(f"the stored entry of {object_id!r} is damaged")
        row = super().get_object(request, literal(object_id), from_field)
        if row is None and not _has_caught_up():
            raise services.Unavailable(_INCOMPLETE)
        if row is not None:
            row.key, row.value = alias(row.key), row.value and in_text(row.value)
        return row

    def get_search_results(
        self, _request: HttpRequest, queryset: QuerySet[EntryRow], _search_term: str
    ) -> tuple[QuerySet[EntryRow], bool]:
        """Leave the search to `EntryList`; Django's would read the whole table."""
        return queryset, False

    @admin.display(description="key", ordering="key")
    def shown_key(self, row: EntryRow) -> str:
        """Return the key, cut to `SHOWN` characters."""
        key = literal(row.key)
        if len(key) <= SHOWN:
            return visible(key)
        return format_html('<span title="{}">{}…</span>', visible(key), visible(key[:SHOWN]))

    @admin.display(description="value")
    def preview(self, row: EntryRow) -> str:
        """Return the beginning of the value; a tombstone has none."""
        entry = _listed(row)
        if entry is None or entry.value is None:
            return format_html("<em>{}</em>", "damaged" if entry is None else "deleted")
        if not entry.lasts(changelist.now()):
            return format_html("<em>{}</em>", "expired")
        return preview(entry.value, PREVIEW)

    @admin.display(description="written")
    def listed_time(self, row: Any) -> str | None:
        """Return when, by whom and until when: on a laptop, key and value need the room."""
        if (entry := _listed(row)) is None:
            return None
        origin = entry.origin or "unknown"
        ends = "" if entry.expires_at is None else f"expires {self.expires(entry)}"
        return format_html(
            '{}<div class="quiet" title="version {}">by {}</div><div class="quiet">{}</div>',
            *(self.written(entry), entry.version, row.names.get(origin) or short_id(origin), ends),
        )

    @admin.display(description="written")
    def written(self, row: EntryRow | Entry) -> str:
        """Return when it was written, by the writer's clock."""
        return moment(row.timestamp)

    @admin.display(description="expires")
    def expires(self, row: EntryRow | Entry) -> str:
        """Return when it expires."""
        return "never" if row.expires_at is None else moment(row.expires_at)

    @admin.display(description="writer")
    def writer(self, row: EntryRow) -> str:
        """Return the writer's name, if it is known, and its id."""
        name, origin = member_names().get(row.origin or "", ""), visible(row.origin or "unknown")
        return format_html('{} <div class="quiet">{}</div>', name, origin)

    def get_readonly_fields(self, _request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Return the fields that cannot change: all but the value, once the entry exists."""
        return () if obj is None else ("key", "version", "written", "writer", "expires")

    def get_fields(self, request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Return the fields; a new entry has only a key and a value."""
        typed = ("as_text", "seen") if not obj or self.has_change_permission(request, obj) else ()
        return "key", "value", *typed, *self.get_readonly_fields(request, obj)[1:]

    def get_form(self, request: HttpRequest, *arguments: Any, **options: Any) -> Any:
        """Return a new form class, which knows what this user may do."""
        form: Any = super().get_form(request, *arguments, **options)
        form.may_replace = self.has_change_permission(request)
        return form

    # Writing. Django would run these views in a transaction, which holds SQLite's only write lock.
    # The services wait for the journal, and the journal needs that lock.

    def changeform_view(
        self,
        request: HttpRequest,
        object_id: Any = None,
        form_url: str = "",
        extra_context: Any = None,
    ) -> Any:
        """Add or change an entry, outside a transaction."""
        view: Any = self._changeform_view  # type: ignore[attr-defined]  # left out of the stubs
        # The link in Django's message about a saved entry is percent-encoded twice. A `%` of the
        # key itself is `_25` here.
        object_id = object_id and unquote(object_id)
        try:
            return view(request, object_id, form_url, extra_context)
        except services.Unavailable as error:
            return self._report(request, error)

    def delete_view(self, request: HttpRequest, object_id: str, extra_context: Any = None) -> Any:
        """Delete an entry, outside a transaction."""
        view: Any = self._delete_view  # type: ignore[attr-defined]  # left out of the stubs
        try:
            return view(request, object_id, extra_context)
        except GossipError as error:
            return self._report(request, error)

    def save_model(self, request: HttpRequest, obj: EntryRow, form: Any, change: bool) -> None:
        """Save nothing: the form has written the entry. A new one gets its alias."""
        for loss in form.lost:
            messages.warning(request, in_line(loss.message))
        if form.unconfirmed is not None:
            messages.warning(request, in_line(str(form.unconfirmed)))
        if not change:
            obj.key = alias(obj.key)

    def delete_model(self, request: HttpRequest, obj: EntryRow) -> None:
        """Write a tombstone, which spreads to all nodes."""
        # Django's own entry has no words, but the history of a tombstone can be read.
        log: Any = partial(
            LogEntry.objects.log_actions, request.user.pk, [obj], DELETION, "Deleted."
        )
        try:
            services.delete(literal(obj.key))
        except services.WriteUnconfirmed:
            log()
            raise
        log()

    def log_deletions(self, _request: HttpRequest, _rows: Any) -> list[LogEntry]:
        """Log nothing: Django calls this before the deletion, which may still be refused."""
        return []

    def _report(self, request: HttpRequest, error: GossipError) -> HttpResponse:
        # These writes are made, or may be, and their messages say so.
        made = isinstance(error, WriteUnanswered | services.WriteUnconfirmed)
        known = "" if made else "Nothing was changed: "
        messages.error(request, in_line(f"{known}{error}"))
        return HttpResponseRedirect(self.url("entryrow_changelist"))


def _listed(row: EntryRow) -> Entry | None:
    """Return the entry of a row in a list; None if the row is damaged."""
    entry: Entry | None = row.entry  # type: ignore[attr-defined]  # added for the list
    return entry


def _intact_entries(keys: list[str]) -> dict[str, Entry]:
    intact = {}
    for _, row in select_keys(router.db_for_read(EntryRow), keys):
        with suppress(RowDamaged):
            intact[row[0]] = entry_from_row(row)
    return intact


def _has_caught_up() -> bool:
    return stored_sync_status(router.db_for_read(EntryRow)).complete


def _is_damaged(key: str) -> bool:
    if EntryRow.objects.filter(key=key).exists():
        return key not in _intact_entries([key])
    return damaged_keys(router.db_for_read(EntryRow)).filter(key=key).exists()
