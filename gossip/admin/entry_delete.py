"""Deletes entries for the admin, but only at the versions that the user has confirmed."""

from typing import Final

from django.contrib import admin, messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.core.exceptions import BadRequest
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse

from gossip import services
from gossip.admin.changelist import alias
from gossip.admin.entry_list import intact_entries
from gossip.admin.hints import explain
from gossip.admin.live import GossipAdmin
from gossip.core.errors import GossipError
from gossip.dashboard.rows import preview
from gossip.models import EntryRow
from gossip.texts.escaping import literal

SHOWN_VALUE_LENGTH: Final = 200
"""The number of characters of each value that the confirmation of a bulk delete displays."""
NO_VERSION: Final = "-"
"""Stands for the version of a damaged row, which is deleted without a condition."""


def delete_confirmed(request: HttpRequest, row: EntryRow) -> None:
    """Delete the version of the entry that the request confirms, or any version if it names none.

    Raises:
        WriteRefused: The reason is "condition" if the entry has a value with another version.
        UnknownKey: The entry has no value.
    """
    # One field contains all versions, because Django limits the number of fields in a request.
    keys, versions = request.POST.getlist(ACTION_CHECKBOX_NAME), request.POST.get("versions", "")
    seen = dict(zip(keys, versions.split(), strict=False)).get(row.key, NO_VERSION)
    try:
        only_if = None if seen == NO_VERSION else services.AtVersion(int(seen))
    except ValueError:
        raise BadRequest("The form has an invalid version.") from None
    try:
        services.delete(literal(row.key), only_if=only_if)
    except services.UnknownKey:
        if services.stale_for():
            # The key is missing only from the database, which may be out of date.
            raise services.Unavailable("the node's worker doesn't respond") from None
        raise
    except services.WriteRefused as refusal:
        # The quota can refuse the tombstone for a key that has no value.
        if refusal.reason in {"condition", "quota"} and services.get(literal(row.key)) is None:
            raise services.UnknownKey(row.key) from None
        raise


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
    keys = sorted(set(map(literal, request.POST.getlist(ACTION_CHECKBOX_NAME))))
    stored = model_admin.get_queryset(request).filter(key__in=keys).order_by("key")
    live = stored.filter(value__isnull=False)
    if denied := [row.key for row in live if not model_admin.has_delete_permission(request, row)]:
        messages.error(
            request,
            f"Nothing was deleted, because you don't have permission to delete {_names(denied)}."
            " Select only entries that you may delete, and try again.",
        )
        return None
    if request.POST.get("confirmed") != "yes" and live:
        return _ask(model_admin, request, list(live))
    gone = [row.key for row in stored.filter(value__isnull=True)]
    if unknown := set(keys) - {row.key for row in live} - set(gone):
        messages.warning(request, f"These entries weren't found: {_names(sorted(unknown))}.")
    _delete(model_admin, request, [row.key for row in live], gone)
    return None


def _ask(model_admin: GossipAdmin, request: HttpRequest, rows: list[EntryRow]) -> HttpResponse:
    entries = intact_entries([row.key for row in rows])
    listed = []
    for row in rows:
        entry, value = entries.get(row.key), ""
        if entry and entry.raw and model_admin.has_view_permission(request, row):
            value = preview(entry.raw, SHOWN_VALUE_LENGTH)
        version = str(entry.version) if entry else NO_VERSION
        listed.append({"key": alias(row.key), "value": value, "version": version})
    return model_admin.page(
        request,
        "delete_entries",
        title="Delete entries",
        entries=listed,
        media=model_admin.media,
        # The cancel link returns to this URL. The list posts actions to its own URL, so this one
        # still has the user's search, filters and page number.
        list_url=request.get_full_path(),
    )


def _delete(entries: GossipAdmin, request: HttpRequest, keys: list[str], gone: list[str]) -> None:
    """Delete `keys` and report the outcome. `gone` lists the selected keys without a value."""
    deleted, unconfirmed, changed = 0, None, []
    for position, key in enumerate(keys):
        try:
            entries.delete_model(request, EntryRow(key=alias(key)))
            deleted += 1
        except services.WriteUnconfirmed as error:
            deleted, unconfirmed = deleted + 1, error
        except services.UnknownKey:
            gone.append(key)
        except GossipError as error:
            if getattr(error, "reason", "") == "condition":
                changed.append(key)
                continue
            rest = f", before {_names(later)}" if (later := keys[position + 1 :]) else ""
            prefix = f"The deletion stopped at {_names([key])}{rest}: "
            messages.error(request, explain(error, prefix))
            break
    if changed:
        messages.error(request, f"Not deleted, because somebody changed them: {_names(changed)}.")
    if gone and services.stale_for():
        messages.error(request, f"The worker doesn't respond, so {_names(gone)} may still exist.")
    elif gone:
        messages.info(request, f"These entries were already deleted: {_names(gone)}.")
    if unconfirmed is not None:
        messages.warning(request, explain(unconfirmed))
    if deleted:
        messages.success(
            request, f"{deleted} entr{'y was' if deleted == 1 else 'ies were'} deleted."
        )


def _names(keys: list[str]) -> str:
    return ", ".join(f"“{alias(key)}”" for key in keys)
