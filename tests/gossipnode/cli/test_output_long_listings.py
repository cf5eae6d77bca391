"""`gossipnode list` writes its lines in blocks, without losing or delaying any."""

import pytest

from gossipnode.cli.output import print_lines
from gossipnode.client import Unavailable
from gossipnode.client.endpoints import PAGE
from tests.support.child_process import run_python


def test_lines_before_error_are_printed(capfd):
    def lines():
        yield from ("first", "second")
        raise Unavailable("The node has stopped.")

    with pytest.raises(Unavailable):
        print_lines(lines())
    assert capfd.readouterr().out == "first\nsecond\n"


def test_page_is_printed_before_next_page_is_requested(capfd):
    printed = []

    def lines():
        for _ in range(2):
            yield from ["line"] * PAGE
            printed.append(capfd.readouterr().out)

    print_lines(lines())
    assert printed == ["line\n" * PAGE] * 2


def test_ctrl_c_during_listing_does_not_wait_for_stalled_reader():
    program = """
import os
from gossipnode.cli.output import print_lines

def lines():
    yield "buffered"
    raise KeyboardInterrupt

try:
    print_lines(lines())
except KeyboardInterrupt:
    os.write(1, b"interrupted")
"""
    assert run_python("-c", program).stdout == "interrupted"
