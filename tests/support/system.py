"""Skips tests that need something this machine lacks, such as a system program or root access."""

import shutil
from pathlib import Path

import pytest

FETCHED = Path(__file__).parent.parent.parent / ".programs"
"""The directory in which `make test-full` installs the programs that Debian doesn't package."""

needs_proc = pytest.mark.skipif(
    not Path("/proc/self").exists(), reason="NOT TESTED: measuring memory needs Linux's /proc"
)
"""A marker that skips a test on systems without `/proc`, such as macOS."""

allowed = True
"""Whether the current test has the `full` marker, and so may call `needs`. Set by conftest.py."""


def needs(what: str, present: object) -> None:
    """Skip the test unless `present` is true.

    A test that calls this without the `full` marker always fails, because `make test` must need
    nothing but Python.
    """
    assert allowed, f"this test needs {what}: mark it with `pytest.mark.full`"
    if not present:
        pytest.skip(f"NOT TESTED: needs {what}")


def program(name: str, path: str | None = None) -> str:
    """The path of a program that the test needs."""
    found = shutil.which(name, path=FETCHED / name / "bin") or shutil.which(name, path=path)
    needs(name, found)
    return str(found)
