"""The admin's list of entries."""

from contextlib import suppress
from copy import copy
from math import ceil
from typing import Any, Final

from django.contrib import messages
from django.contrib.admin.helpers import ActionForm
from django.contrib.admin.views.main import ChangeList
from django.db import router
from django.http import HttpRequest

from gossip.admin import changelist
from gossip.admin.changelist import MAX_ROWS, alias
from gossip.core.replica.entries import Entry
from gossip.models import EntryRow
from gossip.stores.integrity import RowDamaged, entry_from_row
from gossip.stores.row_scan import select_keys
from gossip.stores.sync_status import stored_sync_status
from gossip.texts.escaping import literal

NOT_CAUGHT_UP: Final = "this node has not caught up with its cluster"
COLUMN_FILTERS: Final = (changelist.StateFilter, changelist.WrittenFilter, changelist.WriterFilter)


def has_caught_up() -> bool:
    """Return False if the stored sync status says that the node's data may be incomplete."""
    return stored_sync_status(router.db_for_read(EntryRow)).complete


def intact_entries(keys: list[str]) -> dict[str, Entry]:
    """Return the stored entry of each key, leaving out missing and damaged rows."""
    intact = {}
    for _, row in select_keys(router.db_for_read(EntryRow), keys):
        with suppress(RowDamaged):
            intact[row[0]] = entry_from_row(row)
    return intact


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
        # If a deletion has emptied the page, show the last one. Django would drop the search.
        self.page_num = min(self.page_num, ceil(len(keys[:MAX_ROWS]) / self.list_per_page) or 1)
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
