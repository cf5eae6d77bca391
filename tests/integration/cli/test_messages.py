"""`gossipnode tag`, `send`, `listen` and `ask`, as scripts use them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from gossipnode.cli.cluster import _holders
from gossipnode.client import Client
from tests.support.child_process import Process
from tests.support.clients.cli_process import Ended, Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@contextmanager
def listening(script: Script, *arguments: str) -> Iterator[Process]:
    """Start `listen`, wait until it prints "listening", and kill it when the block ends."""
    with script.start("listen", *arguments) as process:
        assert process.stderr is not None
        assert process.stderr.readline() == "gossipnode: listening\n"
        yield process


def test_tag_command_sets_and_prints_tags_and_members_filters_by_tag(
    script: Script, node: NodeProcess
) -> None:
    assert script("tag", "url=http://a/?b=c") == script("tag", "empty", "") == Ended(0, "")
    assert script("tag", "url").output == "http://a/?b=c\n"
    tags = {"empty": "", "url": "http://a/?b=c"}
    assert json.loads(script("members", "--tag", "url", "--json").output)["tags"] == tags
    assert script("members").output.endswith(f"\t{node.client.node_id()}\n")
    watched = script("watch", "--members", "--current", "--once").output
    assert watched.endswith("\tempty=,url=http://a/?b=c\n")
    assert script("members", "--tag", "url", "--tag", "empty=no").code == 3
    assert script("tag", "absent").code == 3


def test_removing_tag_of_another_member_names_that_member(tmp_path: Path) -> None:
    settings = {"NODE_ID": "holder", "GOSSIP_TAGS": "shop=open"}
    with NodeProcess(free_port(), tmp_path / "holder", settings=settings) as holder:
        settings = {"GOSSIP_BOOTSTRAP_PEERS": holder.url}
        with NodeProcess(free_port(), tmp_path / "other", settings=settings) as other:
            script = Script(url(other), tmp_path)
            errors = "gossipnode: This node had no tag 'shop'. These members have it: holder.\n"
            assert script("tag", "shop", "--delete") == (0, "", errors)
            other.client.request("PUT", "/gossip/tags/shop", b'"open"')
            assert script("tag", "shop", "--delete") == (0, "", "")


def test_removing_missing_tag_avoids_lookup_that_waits_for_cluster(node, monkeypatch) -> None:
    # A node that can't join its cluster delays each lookup by tag for three seconds.
    with Client(url(node)) as client:
        client.tag("held", "yes")
        members = Mock(wraps=client.members)
        monkeypatch.setattr(client, "members", members)
        assert "These members have it" in _holders(client, "held")
        client.untag("held")
    members.assert_called_once_with("all")


def test_invalid_option_combinations_are_rejected(script: Script) -> None:
    for arguments in (
        ("tag", "--delete"),
        ("tag", "name", "--ttl", "5"),
        ("listen", "--parse"),
        ("ask", "t", "v", "--to", "id", "--count", "2"),
        ("send", "t", "v", "--to", ""),
    ):
        assert script(*arguments).code == 2, arguments
    assert script("send", "t", "v", "--to", "nobody").code == 3


def test_listen_prints_each_message_in_one_line(script: Script, node: NodeProcess) -> None:
    with listening(script, "print/", "--once") as process:
        assert script("send", "print/a", given="two\nlines\x1b") == Ended(0, "")
        line = f"{node.client.node_id()}\tprint/a\ttwo\\u000alines\\u001b\n"
        assert (process.communicate(timeout=DEADLINE)[0], process.returncode) == (line, 0)


def test_listen_exec_replies_with_program_output_without_shell_expansion(
    script: Script, node: NodeProcess
) -> None:
    text = "$(touch made); `touch made` '\""
    program = """sh -c 'printf "%s|" "$GOSSIP_MESSAGE_TOPIC"; cat; echo'"""
    with listening(script, "echo", "--exec", program), Client(url(node)) as client:
        asked = script("ask", f"echo{text}", text, "--to", node.client.node_id(), "--json")
        assert json.loads(asked.output)["value"] == f"echo{text}|{text}"
        # The value exceeds the pipe buffer, for both the program's input and its output.
        with client.ask("echo", "x" * 131_000) as replies:
            assert next(replies).value == "echo|" + "x" * 131_000
    assert not (script.directory / "made").exists()


def test_failed_exec_program_sends_no_reply_and_listener_continues(
    script: Script, node: NodeProcess
) -> None:
    # `--exec sh` deliberately runs each message as a shell script.
    with listening(script, "run", "--exec", "sh", "--parse"), Client(url(node)) as client:
        failures = (
            "echo 1; exit 9",
            "echo no JSON",
            r"printf '\377'",
            "exec yes",
            "seq -s '' 50000",
        )
        failed = [client.ask("run", code, wait=1) for code in failures]
        with client.ask("run", "echo '[1]'", wait=30) as replies:
            assert next(replies).value == [1]
        assert [list(replies) for replies in failed] == [[]] * len(failures)


def test_ask_command_counts_two_replies_from_same_member_as_one(
    script: Script, node: NodeProcess
) -> None:
    with listening(script, "twice", "--exec", "cat"), listening(script, "twice", "--exec", "cat"):
        asked = script("ask", "twice", "v", "--count", "2", "--wait", "1")
    refusal = (
        "gossipnode: Only 1 of 2 members replied in time. Check that programs are listening to this"
        " topic, or increase --wait.\n"
    )
    assert asked == Ended(124, f"{node.client.node_id()}\tv\n", refusal)


def test_exec_background_child_keeps_running_without_delaying_replies(
    script: Script, node: NodeProcess
) -> None:
    daemon = "for _ in $(seq 300); do [ -e go ] && break; sleep 0.1; done; echo late; echo later"
    with listening(script, "run", "--exec", "sh") as process, Client(url(node)) as client:
        for code, reply in ((f"({daemon}) & echo started", "started"), ("echo well", "well")):
            with client.ask("run", code, wait=20) as replies:
                assert next(replies).value == reply
        (script.directory / "go").touch()
        assert [process.stderr.readline() for _ in range(2)] == ["late\n", "later\n"]
