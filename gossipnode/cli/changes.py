"""`gossipnode watch` and `gossipnode wait`."""

from operator import attrgetter
from typing import TYPE_CHECKING, Annotated, NamedTuple

import typer

from gossip.utils.escaping import in_line
from gossipnode.cli.asking import Json, Key, Token, Url, node, telling_of_breaks
from gossipnode.cli.bursts import LONGEST_QUIET, Bursts
from gossipnode.cli.codes import Code, Failure
from gossipnode.cli.data import described, say_entry
from gossipnode.cli.programs import Program
from gossipnode.cli.progress import waiting
from gossipnode.cli.text import as_json, as_text, say, tag_list

if TYPE_CHECKING:
    from gossipnode.client import Change, Member


def watch(
    prefix: Annotated[str, typer.Argument(metavar="PREFIX", help="All keys if not given.")] = "",
    url: Url = None,
    token: Token = None,
    command: Annotated[
        str | None,
        typer.Option(
            "--exec",
            metavar="COMMAND",
            help="Run this for each change, with the value as its input and the key in"
            " GOSSIP_WATCH_KEY; no shell reads it.",
        ),
    ] = None,
    current: Annotated[
        bool, typer.Option("--current", help="Begin with the values that there are.")
    ] = False,
    once: Annotated[bool, typer.Option("--once", help="End after the first change.")] = False,
    exact: Annotated[
        bool, typer.Option("--exact", help="Follow only the key PREFIX, and no longer ones.")
    ] = False,
    members: Annotated[
        bool, typer.Option("--members", help="Follow the status and tags of members, not keys.")
    ] = False,
    debounce: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS",
            help="Gather changes until none came for so long. The program runs once for them,"
            " with a line for each key as its input.",
        ),
    ] = None,
    json: Json = False,
) -> None:
    """Print each change of the keys that begin with PREFIX, as it happens."""
    if members and (prefix or exact):
        raise Failure("--members takes no PREFIX and no --exact", Code.USAGE)
    if debounce is not None and not 0 < debounce <= LONGEST_QUIET:
        raise Failure(f"--debounce must be above 0 and at most {LONGEST_QUIET:g}", Code.USAGE)
    run = None if command is None else Program(command, "GOSSIP_WATCH_")
    with node(url, token) as client, telling_of_breaks():
        if members:
            found = client.watch_members(current=current)
            reports = (_of_member(member, whole=json) for member in found)
        else:
            changes = client.watch(prefix, current=current, exact=exact)
            reports = (_of_change(change, whole=json) for change in changes)
        if debounce is not None:
            # A burst of one exact key is its last change, so the program still gets the value.
            gathered = Bursts(reports, attrgetter("subject"), debounce)
            reports = (burst[-1] if exact else _of_burst(burst) for burst in gathered)
        for report in reports:
            status = 0
            if run is not None:
                status = run(report.variables, report.input, report.subject)
            else:
                say(report.output)
            if once:
                raise typer.Exit(status)


def wait(
    key: Key,
    url: Url = None,
    token: Token = None,
    newer_than: Annotated[
        int, typer.Option(metavar="VERSION", help="Wait for a greater version than this.")
    ] = 0,
    timeout: Annotated[
        float | None, typer.Option(min=0, help="Seconds; exit code 124 after them.")
    ] = None,
    json: Json = False,
) -> None:
    """Wait until a key has a value, and print that."""
    with node(url, token) as client, telling_of_breaks(), waiting(f"waiting for {key}"):
        entry = client.wait(key, newer_than=newer_than, within=timeout)
    say_entry(entry, whole=json)


class _Report(NamedTuple):
    """What `watch` prints, or gives to its program."""

    subject: str
    output: str
    input: str
    variables: dict[str, str]


def _of_change(change: "Change", *, whole: bool) -> _Report:
    event = "deleted" if change.deleted else "set"
    if whole:
        told = described(change)
        if change.deleted:
            del told["value"]
        line = given = as_json({"event": event, **told})
    else:
        given = "" if change.deleted else as_text(change.value)
        line = _line(event, change.key, given)
    version = "" if change.version is None else str(change.version)
    return _Report(change.key, line, given, {"EVENT": event, "KEY": change.key, "VERSION": version})


def _of_member(member: "Member", *, whole: bool) -> _Report:
    told = {
        "event": member.status,
        "nodeId": member.node_id,
        "name": member.name,
        "apiEndpoint": member.api_endpoint,
    }
    if whole:
        line = as_json(told | {"tags": member.tags} if member.tags else told)
    else:
        line = _line(*(text or "-" for text in told.values()), tag_list(member.tags))
    variables = {"EVENT": member.status, "MEMBER": member.node_id}
    return _Report(member.node_id, line, f"{line}\n", variables)


def _of_burst(reports: list[_Report]) -> _Report:
    lines = "\n".join(report.output for report in reports)
    return _Report("", lines, f"{lines}\n", {"EVENT": "burst", "COUNT": str(len(reports))})


def _line(*cells: str) -> str:
    return "\t".join(map(in_line, cells)).rstrip("\t")
