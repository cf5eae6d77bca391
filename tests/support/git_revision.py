"""Finds the Git revision of the code, to label the results of proofs and measurements."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def revision(*paths: str) -> str:
    """Return the last commit that changed these paths, plus `+changes` if they are dirty."""
    commit = _git("log", "-1", "--format=%h", "--", *paths)
    return f"{commit}+changes" if _git("status", "--porcelain", "--", *paths) else commit


def _git(*arguments: str) -> str:
    run = subprocess.run(
        ["git", "-C", str(ROOT), *arguments], capture_output=True, text=True, check=True
    )
    return run.stdout.strip()
