"""Implements `gossipnode import` and `export` through a running node's HTTP API."""

from argparse import Namespace
from collections.abc import Iterator
from itertools import chain

from gossip.core.errors import GossipError
from gossip.texts.prefixes import warn_of_star
from gossip.transfer.files import (
    atomic_write,
    not_replaced,
    plan_import,
    require_match,
    would_replace,
    writer,
)
from gossip.transfer.options import STDIO, Options
from gossip.transfer.plan import ImportPlan, Progress
from gossip.transfer.terminating import exit_at_sigterm
from gossipnode.cli import import_checks
from gossipnode.cli.connection import node
from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.import_sender import Sender
from gossipnode.cli.options import parsed_copies
from gossipnode.cli.output import print_stderr
from gossipnode.client import Client, Copies, Unavailable
from gossipnode.client.batches import Export
from gossipnode.client.errors import with_hint


def transfer(name: str, given: Namespace) -> None:
    """Run `import` or `export` with these arguments."""
    warn_of_star(given.prefix, print_stderr)
    try:
        with exit_at_sigterm(), node(given.url, given.token) as client:
            if given.url is None:
                print_stderr(f"the node is {','.join(client._urls)}")  # noqa: SLF001  # it may come from node.env
            if name == "export":
                print_stderr(_export(client, given.file, given.prefix))
            else:
                copies = parsed_copies(given.copies)
                with plan_import(given.file, Options.parsed(vars(given))) as plan:
                    print_stderr(_import(client, plan, copies))
    except GossipError as error:
        raise Failure(str(error), ExitCode.FAILED) from error
    except OSError as error:
        if given.file == STDIO or isinstance(error, BrokenPipeError):
            # Let the caller report errors on standard input and output.
            raise
        raise Failure(f"{given.file}: {error.strerror}", ExitCode.FAILED) from error


def _export(client: Client, file: str, prefix: str) -> str:
    """Export the node's data to a file, and return a summary.

    If the node is missing keys, this raises `Unavailable`. An existing file is then left unchanged,
    but a new file still receives the keys that the node has.
    """
    why, export = None, Export(prefix)
    try:
        lines = _prefetched(client._export(export))  # noqa: SLF001  # only this command needs the header
    except Unavailable as refusal:
        if refusal.retry_after is not None:
            # The node throttled the request. Retrying as a partial export would wrongly report that
            # keys are missing.
            raise
        # The node may have refused because it is missing keys, so ask for the keys that it has. If
        # there was a different cause, this request fails too.
        lines, why = _prefetched(client.export(prefix, partial=True)), refusal
    if why and would_replace(file):
        raise Unavailable(not_replaced(file, str(why).removesuffix(".")))
    progress, count = Progress("exported"), 0
    with atomic_write(file) as target:
        write = writer(target)
        for line in lines:
            write(line)
            count += import_checks.is_entry(line)
            progress.at(count)
        if not why:
            require_match(prefix, count)
    if why:
        error = Unavailable(f"exported {count:,} entries, but some may be missing: {why}")
        raise with_hint(error, why.hint)
    if export.stale:
        print_stderr(
            "warning: The export may be missing recent changes, because the node marked its data as"
            f" stale (Gossip-Stale: {export.stale}). Run `gossipnode health` to see why, and repeat"
            " the export when the node has recovered."
        )
    return f"exported {count:,} entries"


def _prefetched(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Fetch the first line now so that request errors are raised early. Return all the lines."""
    return chain([next(lines)], lines)


def _import(client: Client, plan: ImportPlan, copies: Copies | None) -> str:
    if not plan.spool:
        # Contact the node anyway, so that a wrong URL is reported even if there is nothing to
        # write.
        client.health()
    elif plan.options.dry_run:
        client.check_writable(merge=plan.merges, copies=copies)
        (import_checks.check_merge if plan.merges else import_checks.check_writes)(client, plan)
    elif not plan.merges and not plan.options.overwrite:
        import_checks.compare_values(client, plan)
    if plan.keeps_types:
        import_checks.keep_types(client, plan)
    if plan.options.dry_run:
        plan.review()
        return plan.print_dry_run()
    sender = Sender(client, plan, copies)
    try:
        if plan.merges and plan.spool:
            import_checks.review_merge(client, plan)
        changed = sender.send_all()
    except BaseException as error:
        print_stderr(sender.describe_failure(error))
        raise
    if sender.unconfirmed:
        print_stderr("The import is complete, but too few other nodes confirmed it.")
        if not plan.merges:
            # A merge has no summary, because an unconfirmed response doesn't count newer entries.
            print_stderr(plan.finish(changed))
        raise sender.unconfirmed
    return plan.finish(changed)
