"""`gossipnode list` writes its lines in blocks, without losing or delaying any."""

import json
import socket
import sys

import pytest

from gossipnode.cli.output import print_lines
from gossipnode.client import Client, Unavailable, Write
from gossipnode.client.endpoints import PAGE
from tests.support.child_process import run_command, run_python
from tests.support.clients.cli_process import COMMAND, on_terminal
from tests.support.nodes.shared_node import url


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


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs Unix sockets of type SOCK_SEQPACKET")
@pytest.mark.parametrize("options", [[], ["--json"]])
def test_listing_needs_few_writes_even_with_pythonunbuffered(script, node, options):
    keys = [f"few-writes/{number:02}" for number in range(20)]
    with Client(url(node)) as client:
        client.batch([Write(key, 1) for key in keys])
    # This type of socket delivers each write separately.
    reader, writer = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with reader, writer:
        environment = script.environment | {"PYTHONUNBUFFERED": "1"}
        run_command([*COMMAND, "list", "few-writes/", *options], env=environment, stdout=writer)
        assert reader.recv(65_536).count(b"\n") == len(keys)


@pytest.mark.slow
def test_listing_of_several_pages_has_every_line_in_order(script, node):
    keys = [f"pages/{number:04}" for number in range(PAGE + 2)]
    with Client(url(node)) as client:
        for part in keys[:PAGE], keys[PAGE:]:
            client.batch([Write(key, ["ü", 0.5]) for key in part])
    expected = "".join(f'{key}\t["ü",0.5]\n' for key in keys)
    assert script("list", "pages/") == (0, expected, "")
    assert on_terminal(script.environment, "list", "pages/").output.replace("\r", "") == expected
    lines = script("list", "pages/", "--json").output.splitlines()
    assert [json.loads(line)["key"] for line in lines] == keys
    environment = script.environment | {"PYTHONIOENCODING": "ascii"}
    in_ascii = run_command([*COMMAND, "list", "pages/"], env=environment).stdout
    assert in_ascii == expected.replace("ü", r"\xfc")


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
