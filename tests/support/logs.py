"""For tests that compare the whole log of another process."""

import re


def without_lag(log: str) -> str:
    """Drop the warnings of a held-up loop, which a busy machine or a pause causes at any time."""
    return re.sub(r"(?m)^.*event=loop_held_up .*\n?", "", log)
