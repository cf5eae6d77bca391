"""The admin's list of entries, and its delete action."""

from contextlib import suppress
from copy import copy
from typing import Any, Final

from django.contrib import admin, messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME, ActionForm
from django.contrib.admin.views.main import ChangeList
from django.db import router
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse

from gossip import services
from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, alias
from gossip.admin.hints import explain
from gossip.admin.live import GossipAdmin
from gossip.core.errors import GossipError
from gossip.models import EntryRow
from gossip.stores.sync_status import stored_sync_status
from gossip.utils.escaping import literal

NOT_CAUGHT_UP: Final = "this node has not caught up with its cluster"
COLUMN_FILTERS: Final = (changelist.StateFilter, changelist.WrittenFilter, changelist.WriterFilter)


def has_caught_up() -> bool:
    """Return False if the stored sync status says that the node's data may be incomplete."""
    return stored_sync_status(router.db_for_read(EntryRow)).complete


class EntryList(ChangeList):
    """A change list of the first `MAX_ROWS` keys that match the search and the filters."""

    def get_results(self, request: HttpRequest) -> None:
        """Load the current page of the list.

        First restrict the queryset to at most `MAX_ROWS` matching keys, so that Django doesn't
        count or paginate the whole table.
        """
        if not has_caught_up():
            messages.warning(request, f"Keys may be missing: {NOT_CAUGHT_UP}.")
        try:
            # Spaces around the text are usually an accident, but a key can contain them.
            prefixes = changelist.case_variants(literal(self.query))
            prefixes = prefixes or changelist.case_variants(literal(self.query.strip()))
        except changelist.TooManyCaseVariants:
            messages.warning(
                request, "This search is case-sensitive, because too many keys differ only in case."
            )
            prefixes = [literal(self.query)]
        # Either a sidebar filter or a subclass's `get_queryset()` may have restricted the rows.
        # An unfiltered list can read its keys straight from the index.
        is_filtered = self.queryset.query.has_filters()
        descending = self.get_ordering(request, self.queryset)[0] == "-key"
        keys = changelist.first_keys(
            self.queryset if is_filtered else None,
            prefixes,
            literal(request.GET.get("key__gt", "")),
            MAX_ROWS + 1,
            descending=descending,
            before=literal(request.GET.get("key__lt", "")),
            live=request.GET.get("state") in {"live", "expiring"},
        )
        self.queryset = self.queryset.filter(key__in=keys[:MAX_ROWS])
        super().get_results(request)
        self.is_truncated, self.next_keys_url = len(keys) > MAX_ROWS, ""
        if self.is_truncated and self.page_num == self.paginator.num_pages:
            position = {"key__lt" if descending else "key__gt": alias(keys[MAX_ROWS - 1])}
            self.next_keys_url = self.get_query_string(position)
        if self.is_truncated or not (self.query or self.get_filters_params()):
            # Hide the number of results and the "Show all" link, which Django displays whenever
            # `full_result_count` differs from `result_count`.
            self.full_result_count = self.result_count

    def get_ordering_field(self, field_name: Any) -> Any:
        """Ignore columns that aren't in `sortable_by`, even if the URL asks to sort by them."""
        if field_name not in (self.sortable_by or ()):
            return None
        return super().get_ordering_field(field_name)

    def parts(self) -> dict[str, Any]:
        """Return a copy of the list for each part of the page that Django would get wrong."""
        search, table = copy(self), copy(self)
        footer: Any = copy(self)
        # A new search starts at the first key.
        kept = [name for name in self.params if name not in {"key__gt", "key__lt"}]
        search.params = {name: self.params[name] for name in kept}
        search.filter_params = {name: self.filter_params[name] for name in kept}
        # Django offers "Select all" if it counts more results than the page has.
        table.result_count = len(self.result_list)
        footer.result_count = f"More than {MAX_ROWS:,}" if self.is_truncated else self.result_count
        return {"search": search, "table": table, "footer": footer}


class EntryActionForm(ActionForm):
    """Django's action form, with an attribute that django-unfold needs."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        # Unfold hides its submit button until this Alpine.js binding reports a selected action.
        self.fields["action"].widget.attrs["x-model"] = "action"


# This has the same name as Django's action in order to replace it. Django's action would delete
# the rows from this node's database only.
@admin.action(description="Delete selected entries on all nodes", permissions=["delete"])
def delete_selected(
    model_admin: GossipAdmin, request: HttpRequest, _rows: QuerySet[EntryRow]
) -> HttpResponse | None:
    """Ask for confirmation, and then delete the selected entries through `gossip.services`."""
    if request.POST.get("select_across") == "1":
        # Refuse "Select all". The list counts at most `MAX_ROWS` rows, so more entries could match
        # than the user was told.
        messages.error(request, "Nothing was deleted. Select the entries of one page at a time.")
        return None
    # The checkboxes contain escaped keys, so unescape them and look up the rows here. The queryset
    # that Django passes in would search for the escaped strings.
    keys = map(literal, request.POST.getlist(ACTION_CHECKBOX_NAME))
    rows = model_admin.get_queryset(request)
    stored = rows.filter(key__in=keys, value__isnull=False).order_by("key")
    if denied := [row for row in stored if not model_admin.has_delete_permission(request, row)]:
        names = ", ".join(f"“{alias(row.key)}”" for row in denied)
        messages.error(
            request,
            f"Nothing was deleted, because you don't have permission to delete {names}."
            " Select only entries that you may delete, and try again.",
        )
        return None
    selected = [EntryRow(key=alias(row.key)) for row in stored]
    if request.POST.get("confirmed") != "yes" and selected:
        return model_admin.page(
            request,
            "delete_entries",
            title="Delete entries",
            keys=selected,
            opts=model_admin.opts,
            media=model_admin.media,
            # The cancel link returns to this URL. The list posts actions to its own URL, so this
            # one still has the user's search, filters and page number.
            list_url=request.get_full_path(),
        )
    deleted, unconfirmed = 0, None
    try:
        for row in selected:
            # Somebody else may have deleted the entry in the meantime.
            with suppress(services.UnknownKey):
                try:
                    model_admin.delete_model(request, row)
                except services.WriteUnconfirmed as error:
                    unconfirmed = error
                deleted += 1
    except GossipError as error:
        messages.error(request, explain(error, f"The deletion stopped at “{row}”: "))
    else:
        if not deleted:
            messages.info(request, "The selected entries are already deleted.")
    if unconfirmed is not None:
        messages.warning(request, explain(unconfirmed))
    if deleted:
        messages.success(
            request, f"{deleted} entr{'y was' if deleted == 1 else 'ies were'} deleted."
        )
    return None
