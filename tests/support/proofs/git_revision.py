"""Finds the Git revision of the code, to label the results of proofs and measurements."""

from tests.support.child_process import ROOT, run_command


def revision(*paths: str) -> str:
    """Return the last commit that changed these paths, plus `+changes` if they are dirty."""
    commit = _git("log", "-1", "--format=%h", "--", *paths)
    return f"{commit}+changes" if _git("status", "--porcelain", "--", *paths) else commit


def _git(*arguments: str) -> str:
    return run_command(["git", *arguments], cwd=ROOT).stdout.strip()
