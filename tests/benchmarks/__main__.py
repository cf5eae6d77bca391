"""Run benchmarks: `python -m tests.benchmarks [case …] [--write docs]`.

The tables go to standard output, progress to standard error.
"""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path

from gossip.version import __version__
from tests.benchmarks import (
    caches,
    cold_start,
    copies,
    crowd,
    encryption,
    flooding,
    forwarding,
    halves,
    hashes,
    large,
    machine,
    many,
    messaging,
    mixed,
    report,
    restart,
    serf,
    three_nodes,
    throughput,
    wsgi_reads,
)
from tests.benchmarks.case import Values
from tests.benchmarks.record import Record, measured_revision
from tests.support.nodes.node_process import NodeProcess
from tests.support.proofs.git_revision import ROOT

KEPT = ROOT / ".benchmarks.jsonl"
CASES = {
    **many.CASES,
    "three_nodes": three_nodes.CASE,
    "throughput": throughput.CASE,
    "copies": copies.CASE,
    "restart": restart.CASE,
    "large": large.CASE,
    "hashes": hashes.CASE,
    "caches": caches.CASE,
    "wsgi_reads": wsgi_reads.CASE,
    "messaging": messaging.CASE,
    "halves": halves.CASE,
    "flooding": flooding.CASE,
    "encryption": encryption.CASE,
    "crowd": crowd.CASE,
    "mixed": mixed.CASE,
    # The simulations come last, because their results don't depend on an idle machine.
    "forwarding": forwarding.CASE,
    "cold_start": cold_start.CASE,
}


def main() -> None:
    """Run the cases that are named on the command line, or all cases."""
    parser = _parser()
    options = parser.parse_args()
    if unknown := set(options.cases) - CASES.keys():
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    serf_version = ""
    if options.write or set(many.COMPARED) & set(options.cases or CASES):
        try:
            serf_version = f"; Serf {serf.version()}"
        except FileNotFoundError as error:
            parser.error(str(error))
    NodeProcess.python = str(options.python.absolute())
    revision = measured_revision()
    if options.write:
        if revision.endswith("+changes"):
            parser.error("commit the changes of the product first: results are saved by revision")
        try:
            for page in report.PAGES:
                report.surroundings(options.write / page)
        except (OSError, ValueError) as error:
            parser.error(str(error))
    # Handle SIGTERM like Ctrl-C, so that the cleanup code stops every node.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Do the same when the terminal closes, unless `nohup` is in use. Serf agents would otherwise
    # keep running, because SIGHUP only makes them reload their configuration.
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    print(f"Revision {revision}; {machine.describe()}{serf_version}.\n")
    if options.write:
        origin = (
            f"Version {__version__} (revision {revision}), measured with `make bench` on:"
            f" {machine.identify()}{serf_version}.\n"
        )
        missing = write(options.write, options.cases, origin)
    else:
        names = options.cases or list(CASES)
        finished = dict(measure(names))
        missing = [name for name in names if name not in finished]
    if missing:
        sys.exit(f"No result of: {', '.join(missing)}")


def write(manual: Path, names: list[str], origin: str) -> list[str]:
    """Measure the named cases, and return the names of all cases that still have no result.

    Without names, measure the cases that have no result, or start again if all have one. The pages
    and the chart in the directory `manual` are written only when every case has a result.
    """
    record = Record(KEPT)
    if not names and not _missing(record):
        record.clear()
    for name, values in measure(names or _missing(record)):
        record.add(name, values)
    if missing := _missing(record):
        print(
            "The pages are unchanged. `make bench` measures only what is missing.", file=sys.stderr
        )
        return missing
    report.publish(manual, CASES, record.results(), origin)
    return []


def measure(names: Iterable[str]) -> Iterator[tuple[str, Values]]:
    """Print and yield the result of each case that succeeds."""
    for name in names:
        began = time.monotonic()
        try:
            values = CASES[name].measure()
            print(report.section(CASES[name], values), flush=True)
        except Exception:  # noqa: BLE001 (one failure must not cost the other results)
            traceback.print_exc()
            print(f"{name}: failed", file=sys.stderr)
        else:
            print(f"{name}: {time.monotonic() - began:.0f} s", file=sys.stderr)
            yield name, values


def _missing(record: Record) -> list[str]:
    results = record.results()
    return [name for name, case in CASES.items() if case.figures.keys() - results.get(name, {})]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks")
    parser.add_argument("cases", nargs="*", metavar="case", help=", ".join(CASES))
    parser.add_argument(
        "--write",
        type=Path,
        metavar="DIRECTORY",
        help="keep each result, and update the pages in this directory once all cases have one",
    )
    parser.add_argument(
        "--python",
        type=Path,
        default=sys.executable,
        help="the interpreter of standalone nodes (default: this one)",
    )
    return parser


if __name__ == "__main__":
    main()
