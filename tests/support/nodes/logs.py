"""Helpers for tests that compare the whole log of another process."""

import re


def without_lag(log: str) -> str:
    """Remove `loop_held_up` warnings, which a busy machine can cause at any time."""
    return re.sub(r"(?m)^.*event=loop_held_up .*\n?", "", log)
