"""Formats a length of time for a log or health message, as in "3 days"."""

_UNITS = (("days", 86_400), ("hours", 3_600), ("minutes", 60))


def describe_duration(seconds: float) -> str:
    """Return the duration in the largest unit of which it has about two or more.

    The number has at most one decimal place, as in "90 seconds" or "2.5 hours".
    """
    unit, size = next((each for each in _UNITS if round(seconds / each[1], 1) >= 2), ("seconds", 1))
    number = f"{seconds / size:,.1f}".removesuffix(".0")
    return "1 second" if number == "1" else f"{number} {unit}"
