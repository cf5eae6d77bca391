"""What a test needs beyond Python: a program of the system, or root."""

import shutil
from pathlib import Path

import pytest

FETCHED = Path(__file__).parent.parent.parent / ".programs"
"""Where `make test-full` puts the programs that Debian lacks."""

needs_proc = pytest.mark.skipif(
    not Path("/proc/self").exists(), reason="NOT TESTED: measuring memory needs Linux's /proc"
)
"""A marker that skips a test on systems without `/proc`, such as macOS."""

allowed = True
"""False while a test without the mark `full` runs; see tests/conftest.py."""


def needs(what: str, present: object) -> None:
    """Skip the test unless `present` is true.

    A test without the mark `full` fails instead, even if the machine has what it needs.
    """
    assert allowed, f"this test needs {what}: mark it with `pytest.mark.full`"
    if not present:
        pytest.skip(f"NOT TESTED: needs {what}")


def program(name: str, path: str | None = None) -> str:
    """The path of a program that the test needs."""
    found = shutil.which(name, path=FETCHED / name / "bin") or shutil.which(name, path=path)
    needs(name, found)
    return str(found)
