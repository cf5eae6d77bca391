"""Saves the results of finished cases, so that a failed or interrupted run can resume."""

from pathlib import Path

import msgspec

from tests.benchmarks.case import Values
from tests.benchmarks.machine import identify
from tests.support.nodes.node_process import NodeProcess
from tests.support.proofs.git_revision import revision
from tests.support.proofs.result_files import keep, read


class Run(msgspec.Struct, frozen=True):
    """The result of one case."""

    revision: str
    machine: str
    case: str
    figures: Values


def measured_revision() -> str:
    """Return the Git revision of the code that is being measured.

    Changes to the benchmarks don't count, so fixing one case keeps the other cases' results valid.
    """
    return revision("gossip", "gossipnode", "requirements.txt")


class Record:
    """A file of results. Results from another revision, machine or interpreter are ignored."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._origin = measured_revision(), f"{identify()}; {NodeProcess.python}"

    def results(self) -> dict[str, Values]:
        """The latest result of each finished case."""
        runs = read(self._file, Run)
        return {
            run.case: run.figures for run in runs if (run.revision, run.machine) == self._origin
        }

    def add(self, case: str, figures: Values) -> None:
        """Record the result of a case."""
        keep(Run(*self._origin, case, figures), self._file)

    def clear(self) -> None:
        """Forget all results."""
        self._file.unlink(missing_ok=True)
