"""Reads the value for `set`, `send` and `ask`, and refuses one that is probably a mistake."""

import json
import sys
from typing import Any, Final

from gossipnode.cli.exit_codes import ExitCode, Failure
from gossipnode.cli.output import parsed, print_stderr, read_input

_IF_EMPTY: Final = "For an empty string, pass --string ''."
_MISSING: Final = (
    f"VALUE is missing. If it comes from a variable, check that it is set. {_IF_EMPTY}"
)
_NO_INPUT: Final = (
    "VALUE was omitted, and standard input is empty. Check the variable or the command that"
    f" provides the value. {_IF_EMPTY}"
)
_EQUALS_IN_KEY: Final = (
    "The whole argument, including the `=`, is used as the key. To give a key and a value, separate"
    " them with a space: `gossipnode set KEY VALUE`."
)


def read_value(argument: str | None, *, parse: bool, string: bool, key: str | None = None) -> Any:
    """Return the value from the VALUE argument, or from standard input if VALUE was omitted.

    `key` is the key that `set` writes, or None for a message. Raises `Failure` if the value is
    missing, invalid or ambiguous.
    """
    if parse and string:
        raise Failure("Use either --parse or --string, but not both.", ExitCode.USAGE)
    if argument == "-" and not string:
        # Don't read standard input here. A dash can be data in a shell's `while read` loop, and we
        # would then consume the loop's remaining lines.
        line = "VALUE is a dash. To read standard input, omit VALUE. For a dash, add --string."
        raise Failure(line, ExitCode.USAGE)
    text = _from_input(key) if argument is None else argument
    if string:
        return text
    if not text.strip():
        line = (
            "The value is blank. If it comes from a variable, check that it is set. To use a blank"
            " string, pass it with --string."
        )
        raise Failure(line, ExitCode.USAGE)
    if parse:
        return parsed(text)
    # Ignore case, because Python and PowerShell print booleans as `True` and `False`.
    if _is_other_json(text.lower()):
        remedy = "Add --parse" if _is_other_json(text) else "Use lowercase and add --parse"
        line = (
            f"The value {text.strip()[:40]!r} could be JSON or text. {remedy} for JSON, or add"
            " --string for text."
        )
        raise Failure(line, ExitCode.USAGE)
    return text


def _from_input(key: str | None) -> str:
    has_equals = key is not None and "=" in key
    if sys.stdin is None:
        raise Failure(_MISSING, ExitCode.USAGE)
    if sys.stdin.isatty():
        if key is None:
            raise Failure(_MISSING, ExitCode.USAGE)
        if has_equals:
            print_stderr(_EQUALS_IN_KEY)
        print_stderr(
            "Reading the value from the terminal, because VALUE was omitted. Press Ctrl-D on an"
            " empty line to finish, or Ctrl-C to cancel."
        )
    if text := read_input():
        return text
    raise Failure(
        f"VALUE is missing. {_EQUALS_IN_KEY}" if has_equals else _NO_INPUT, ExitCode.USAGE
    )


def _is_other_json(text: str) -> bool:
    """Return whether the text is JSON for anything other than a string."""
    try:
        # Parse integers as floats, because `int()` rejects very long numbers.
        return not isinstance(json.loads(text, parse_int=float), str)
    except ValueError, RecursionError:
        return False
