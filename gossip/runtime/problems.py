"""Health problems that belong to this process rather than to the node.

Examples are a tokens file that can't be read and a certificate that has expired. The code that can
detect such a problem registers a function here, and the health report calls all of them.
"""

from collections.abc import Callable

_sources: dict[Callable[[], tuple[str, ...]], None] = {}
"""The registered functions. The dictionary serves as a set that keeps its order."""


def register_problems(problems: Callable[[], tuple[str, ...]]) -> None:
    """Include the messages that this function returns in every health report."""
    _sources[problems] = None


def unregister_problems(problems: Callable[[], tuple[str, ...]]) -> None:
    """Remove a function that was passed to `register_problems`."""
    del _sources[problems]


def process_problems() -> tuple[str, ...]:
    """Return the current messages of all registered functions. Any thread may call this."""
    return tuple(problem for problems in _sources.copy() for problem in problems())
