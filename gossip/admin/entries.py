"""The admin of entries: it reads the database, and writes through the services.

The table has the node's own writes once they are acknowledged, and entries from peers some 50 ms
after they arrive. The admin shows nothing of a damaged row but its key.
"""

from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote

from django.contrib import admin, messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME, ActionForm
from django.contrib.admin.models import LogEntry
from django.contrib.admin.views.main import ChangeList
from django.db import router
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.template.response import TemplateResponse
from django.urls import reverse
from django.utils.html import format_html

from gossip import services
from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, IndexedChangeList, LargeTableAdmin, alias
from gossip.admin.entry_form import EntryForm
from gossip.core.errors import GossipError, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.dashboard.rows import display_name, moment, preview, short_id
from gossip.models import EntryRow
from gossip.services import dispatch
from gossip.stores.damage import damaged_keys
from gossip.stores.integrity import RowDamaged, entry_from_row
from gossip.stores.row_scan import select_keys
from gossip.stores.sync_status import stored_sync_status
from gossip.utils.escaping import in_line, in_text, literal, visible

__all__ = ["EntryAdmin", "EntryRow"]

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
        return _confirmation_page(model_admin, request, [str(row) for row in chosen])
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


def _confirmation_page(
    model_admin: "EntryAdmin", request: HttpRequest, keys: list[str]
) -> HttpResponse:
    context = {
        **model_admin.admin_site.each_context(request),
        "title": "Delete these entries?",
        "keys": keys,
        "name": ACTION_CHECKBOX_NAME,
        "action": delete_selected.__name__,
    }
    return TemplateResponse(request, "gossip/admin/delete_entries.html", context)


class EntryList(IndexedChangeList):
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


class _ActionForm(ActionForm):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        # The theme Unfold shows the button only once this attribute has told it of a choice.
        self.fields["action"].widget.attrs["x-model"] = "action"


class EntryAdmin(LargeTableAdmin):
    """The entries, in order of keys."""

    form = EntryForm
    list_per_page = 100
    list_filter = (changelist.AfterKeyFilter, *_BY_COLUMNS)
    lookups = tuple(each.parameter_name for each in list_filter)
    list_display = ("shown_key", "preview", "listed_time", "listed_end", "writer")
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
        """Return the list, with the checked columns of the rows on its page."""
        page = super().get_changelist_instance(request)
        intact = _intact_entries([literal(row.key) for row in page.result_list])
        names = _names_of_members() if intact else {}
        for row in page.result_list:
            row.entry, row.names = intact.get(literal(row.key)), names
        return page

    def get_object(self, request: HttpRequest, object_id: str, from_field: Any = None) -> Any:
        """Return the row of a key, or None. Raises `Unavailable` if the node cannot tell."""
        dispatch.check_store()
        if _is_damaged(literal(object_id)):
            raise services.Unavailable(f"the stored entry of {object_id!r} is damaged")
        row = super().get_object(request, object_id, from_field)
        if row is None and not _has_caught_up():
            raise services.Unavailable(_INCOMPLETE)
        if row is not None and row.value is not None:
            row.value = in_text(row.value)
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

    @admin.display(description="written, version")
    def listed_time(self, row: EntryRow) -> str | None:
        """Return `written` above the version: a laptop has no room for another column."""
        if (entry := _listed(row)) is None:
            return None
        version = format_html('<div class="mini quiet nowrap">{}</div>', entry.version)
        return self.written(entry) + version

    @admin.display(description="written")
    def written(self, row: EntryRow | Entry) -> str:
        """Return when it was written, by the writer's clock."""
        return _time(row.timestamp)

    @admin.display(description="expires", empty_value="")
    def listed_end(self, row: EntryRow) -> str | None:
        """Return `expires` for a list, where it is empty for entries that stay."""
        entry = _listed(row)
        return None if entry is None or entry.expires_at is None else self.expires(entry)

    @admin.display(description="expires")
    def expires(self, row: EntryRow | Entry) -> str:
        """Return when it expires."""
        return "never" if row.expires_at is None else _time(row.expires_at)

    @admin.display(description="writer")
    def writer(self, row: EntryRow) -> str:
        """Return the writer's name, or else its shortened id; the form has the whole id."""
        entry = _listed(row)
        origin = "" if entry is None else entry.origin or ""
        name = row.names.get(origin) or short_id(origin)  # type: ignore[attr-defined]  # added for the list
        return format_html('<span title="{}">{}</span>', visible(origin), name)

    @admin.display(description="writer")
    def whole_writer(self, row: EntryRow) -> str:
        """Return the writer's id."""
        return visible(row.origin or "unknown")

    def get_readonly_fields(self, _request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Return the fields that cannot change: all but the value, once the entry exists."""
        return () if obj is None else ("key", "version", "written", "whole_writer", "expires")

    def get_fields(self, _request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Return the fields; a new entry has only a key and a value."""
        if obj is None:
            return ("key", "value", "seen")
        return ("key", "value", "seen", "version", "written", "whole_writer", "expires")

    # Writing. Django would run these views in a transaction, which holds SQLite's only write lock.
    # The services wait for the journal, and the journal needs that lock.

    def changeform_view(
        self,
        request: HttpRequest,
        object_id: str | None = None,
        form_url: str = "",
        extra_context: dict[str, Any] | None = None,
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

    def history_view(
        self, request: HttpRequest, object_id: str, extra_context: dict[str, Any] | None = None
    ) -> Any:
        """Show who changed an entry in the admin."""
        try:
            return super().history_view(request, object_id, extra_context)
        except services.Unavailable as error:
            return self._report(request, error)

    def delete_view(
        self, request: HttpRequest, object_id: str, extra_context: dict[str, Any] | None = None
    ) -> Any:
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
        log: Any = super().log_deletions
        try:
            services.delete(literal(obj.key))
        except services.WriteUnconfirmed:
            log(request, [obj])
            raise
        log(request, [obj])

    def log_deletions(self, _request: HttpRequest, _rows: Any) -> list[LogEntry]:
        """Log nothing: Django calls this before the deletion, which may still be refused."""
        return []

    def _report(self, request: HttpRequest, error: GossipError) -> HttpResponse:
        # These writes are made, or may be, and their messages say so.
        made = isinstance(error, WriteUnanswered | services.WriteUnconfirmed)
        known = "" if made else "Nothing was changed: "
        messages.error(request, in_line(f"{known}{error}"))
        entries = reverse("admin:gossip_entryrow_changelist", current_app=self.admin_site.name)
        return HttpResponseRedirect(entries)


def _time(millis: int) -> str:
    """Return a time that may break after its day, so that all columns fit on a laptop."""
    parts = moment(millis).split(" ", 1)
    return format_html('<span class="nowrap">{}</span> <span class="nowrap">{}</span>', *parts)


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


def _names_of_members() -> dict[str, str]:
    """Return the names of the members, by id. The list must also work without a node."""
    try:
        views = *services.members("absent"), *services.members("all")
        records = [services.overview().me, *(view.record for view in views)]
    except (services.NoEngine, services.Unavailable):
        return {}
    return {record.node_id: display_name(record) for record in records}


def _has_caught_up() -> bool:
    return stored_sync_status(router.db_for_read(EntryRow)).complete


def _is_damaged(key: str) -> bool:
    if EntryRow.objects.filter(key=key).exists():
        return key not in _intact_entries([key])
    return damaged_keys(router.db_for_read(EntryRow)).filter(key=key).exists()
