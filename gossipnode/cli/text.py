"""Text for terminals and pipes. Control sequences from a node never reach a terminal."""

import json
import sys
from collections.abc import Mapping
from typing import Any, Final

from gossip.utils.escaping import for_stream, in_line
from gossipnode.cli.codes import ExitCode, Failure

LONGEST_INPUT: Final = 4 * 1_048_576
"""Bytes of a value from a pipe: room for the largest value as JSON with escapes and indentation."""


def read_input() -> str:
    """Return standard input. Raises `Failure`."""
    return decoded(sys.stdin.buffer.read(LONGEST_INPUT + 1), "the input")


def decoded(read: bytes, source: str) -> str:
    """Return the text that came from a pipe. Raises `Failure`."""
    if len(read) > LONGEST_INPUT:
        raise Failure(f"{source} is too large for a value", ExitCode.USAGE)
    try:
        return read.decode()
    except UnicodeDecodeError as error:
        raise Failure(f"{source} is not UTF-8", ExitCode.USAGE) from error


def parsed(text: str) -> Any:
    """Return the value that a node keeps of a JSON text, and warn of changes. Raises `Failure`.

    The node cannot warn for us: it never sees a repeated name, and says nothing for a query.
    """
    # Only `--parse` needs these, and every command loads this module.
    from gossip.core.errors import EntryFault
    from gossip.core.limits import Limits
    from gossip.core.replica.losses import losses
    from gossip.core.replica.values import normalise

    try:
        # Python's errors name the line and the column.
        value = json.loads(text)
        given = text.encode()
        kept = normalise(given, Limits())
    except EntryFault as fault:
        raise Failure(str(fault), ExitCode.USAGE) from fault
    except (ValueError, RecursionError) as error:
        raise Failure(f"the value is not JSON: {error}", ExitCode.USAGE) from error
    lost = losses(given, kept)
    for loss in lost:
        print_stderr(loss.message)
    return json.loads(kept) if lost else value


def as_json(value: object) -> str:
    """Return JSON in one line. It has control characters only in strings, which allow escapes."""
    return in_line(json.dumps(value, ensure_ascii=False, separators=(",", ":")))


def as_text(value: Any) -> str:
    """Return a value for people: a text as it is, all else as JSON."""
    return value if isinstance(value, str) else as_json(value)


def tag_list(tags: Mapping[str, str]) -> str:
    """Return tags for people, in the form of `GOSSIP_TAGS`."""
    return ",".join(f"{name}={value}" for name, value in sorted(tags.items()))


def print_line(line: str) -> None:
    """Write a line to standard output now: a script may wait for it."""
    sys.stdout.write(for_stream(f"{line}\n", sys.stdout))
    sys.stdout.flush()


def print_value(value: Any) -> None:
    """Write a value to standard output: exactly in a pipe, with escapes on a terminal."""
    print_line(as_text(value))


def print_stderr(line: str) -> None:
    """Write a line for people to standard error."""
    sys.stderr.write(f"gossipnode: {in_line(line)}\n")
    sys.stderr.flush()
