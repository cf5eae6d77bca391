"""Runs proofs: long randomized checks that are repeated with many seeds.

Each seed's outcome is printed and saved, so an interrupted proof can resume where it stopped.
"""

import argparse
from collections.abc import Iterable, Iterator
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor, as_completed
from multiprocessing import get_context
from pathlib import Path
from typing import Protocol

import msgspec

from tests.support.child_process import ROOT
from tests.support.proofs.git_revision import revision
from tests.support.proofs.result_files import keep, read

PROOFS = ROOT / ".proofs"
"""The directory in which results are saved. Git ignores it."""


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one seed. Each proof adds fields of its own."""

    revision: str
    seed: int
    outcome: str
    seconds: float


class Prove(Protocol):
    """A function that runs one seed, in another process."""

    def __call__(self, seed: int, at: str, /) -> Run: ...


class Proof:
    """A function to run with many seeds, and the outcome that it must have."""

    def __init__(
        self, name: str, prove: Prove, *paths: str, holds: str, seeds: int, short: bool = False
    ) -> None:
        """Define a proof.

        `paths` are the source paths that it tests. Saved results are reused only while those are
        unchanged. `holds` is the `outcome` of a successful run. Set `short` if a seed takes less
        time than starting a process, so that seeds share processes.
        """
        self._short = short
        self._name = name
        self._prove = prove
        self._paths = paths
        self._holds = holds
        self._seeds = seeds

    def main(self, arguments: list[str] | None = None) -> int:
        """Run all seeds that have no result at this revision; return 1 if any seed failed."""
        parser = argparse.ArgumentParser(description=f"Prove: {self._name}.")
        parser.add_argument("--seeds", type=int, default=self._seeds, help="seeds 1 to this")
        parser.add_argument("--seed", type=int, help="only this seed, and record nothing")
        parser.add_argument("--jobs", type=int, default=1, help="runs at a time (default: 1)")
        default = PROOFS / f"{self._name}.jsonl"
        parser.add_argument("--record", type=Path, default=default, help="where to go on")
        options = parser.parse_args(arguments)
        at = revision(*self._paths)
        if options.seed is not None:
            return 0 if self._report(msgspec.to_builtins(self._prove(options.seed, at))) else 1
        done = {run["seed"]: run for run in read(options.record, dict) if run["revision"] == at}
        if at.endswith("+changes"):
            done = {}
        wanted = [seed for seed in range(1, options.seeds + 1) if seed not in done]
        print(f"revision {at}: {len(wanted)} of {options.seeds} seeds to run", flush=True)
        outcomes = [self._report(run) for run in done.values()]
        for run in self._runs(wanted, at, options.jobs):
            keep(run, options.record)
            outcomes.append(self._report(msgspec.to_builtins(run)))
        print(f"{outcomes.count(False)} of {len(outcomes)} seeds failed", flush=True)
        return 0 if all(outcomes) else 1

    def _report(self, run: dict[str, object]) -> bool:
        """Print the result of a seed; return whether it succeeded."""
        usual = set(Run.__struct_fields__)
        figures = ", ".join(f"{name} {run[name]}" for name in run if name not in usual)
        print(f"seed {run['seed']}: {run['outcome']} ({run['seconds']} s) {figures}", flush=True)
        return run["outcome"] == self._holds

    def _runs(self, seeds: Iterable[int], at: str, jobs: int) -> Iterator[Run]:
        """Run these seeds, several at a time, and yield each result as it arrives."""
        pool: Executor
        if self._short:
            pool, run = ProcessPoolExecutor(jobs, mp_context=get_context("spawn")), self._prove
        else:
            pool, run = ThreadPoolExecutor(jobs), self._run
        try:
            for future in as_completed([pool.submit(run, seed, at) for seed in seeds]):
                yield future.result()
        finally:
            pool.shutdown(cancel_futures=True)

    def _run(self, seed: int, at: str, /) -> Run:
        """Run one seed in a new process, so that its peak memory use is measured separately."""
        with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as alone:
            return alone.submit(self._prove, seed, at).result()


def peak_mb() -> float:
    """Return this process's peak memory use, in MB.

    This doesn't use `ru_maxrss`, because that value is inherited from the parent process.
    """
    status = Path("/proc/self/status").read_text()
    [held] = [line.split()[1] for line in status.splitlines() if line.startswith("VmHWM:")]
    return round(int(held) * 1_024 / 1e6, 1)
