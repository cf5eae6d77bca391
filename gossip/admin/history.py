"""The History page of the admin."""

from collections.abc import Iterable
from typing import ClassVar

from django.db.models import Model
from django.http import HttpRequest

from gossip import services
from gossip.admin.read_only import MemoryListAdmin, column, with_note
from gossip.dashboard import summaries


class HistoryAdmin(MemoryListAdmin):
    """Lists the events of the last few days on this node, newest first."""

    list_display = (column("When"), column("What"))
    list_display_links = None
    search_help_text = "Search by member name, event or date."
    filters: ClassVar = {"trouble": lambda line: line.trouble}

    def items(self) -> list[summaries.HistoryLine]:
        """Return all events."""
        return [summaries.line(record) for record in services.history()]

    def searched_texts(self, item: summaries.HistoryLine) -> Iterable[str]:
        """Return the event's description, details and time."""
        return item.text, item.detail, item.clock

    def rows(self, _request: HttpRequest, items: Iterable[summaries.HistoryLine]) -> list[Model]:
        """Return a row for each event."""
        return [
            self.row(it.number, facts={"When": it.clock, "What": with_note(it.text, it.detail)})
            for it in items
        ]
