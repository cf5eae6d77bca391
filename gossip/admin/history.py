"""The History page of the admin."""

from collections.abc import Iterable
from copy import copy
from html import unescape
from typing import Any, ClassVar, cast

from django.contrib.admin.views.main import ChangeList
from django.db.models import Model
from django.http import HttpRequest
from django.utils.html import strip_tags

from gossip import services
from gossip.admin.read_only import MemoryListAdmin, column, with_note
from gossip.dashboard import summaries


class HistoryAdmin(MemoryListAdmin):
    """Lists the events in this node's history, newest first."""

    list_display = (column("When"), column("What"))
    list_display_links = None
    search_help_text = "Search by member name, event or date."
    filters: ClassVar = {"trouble": lambda line: line.trouble}
    change_list_template = "gossip/admin/history_list.html"

    def get_changelist_instance(self, request: HttpRequest) -> ChangeList:
        """Return the change list, with a footer that reads "5 events" instead of "5 history".

        The footer gets its own copy of the model's options with a different `verbose_name`.
        Renaming the model itself would also affect the sidebar, breadcrumbs and permissions.
        """
        page: Any = super().get_changelist_instance(request)
        page.footer = footer = copy(page)
        footer.opts = copy(page.opts)
        footer.opts.verbose_name, footer.opts.verbose_name_plural = "event", "events"
        return cast("ChangeList", page)

    def items(self) -> list[summaries.HistoryLine]:
        """Return all events."""
        return [summaries.line(record) for record in services.history()]

    def searched_texts(self, item: summaries.HistoryLine) -> Iterable[str]:
        """Return the event's description, details and time."""
        return item.text, unescape(strip_tags(item.detail)), item.clock

    def rows(self, _request: HttpRequest, items: Iterable[summaries.HistoryLine]) -> list[Model]:
        """Return a row for each event."""
        return [
            self.row(it.number, facts={"When": it.clock, "What": with_note(it.text, it.detail)})
            for it in items
        ]
