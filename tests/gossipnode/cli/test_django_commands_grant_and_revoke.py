"""`gossipnode grant` and `revoke`, and the options that they share with `token`."""

import fcntl
import os
import tomllib
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from io import StringIO
from types import SimpleNamespace

import pytest
from django.core.management import CommandError, call_command

from gossip.conf.followed_files import POLL_INTERVAL
from gossip.conf.tokens import TokensFile
from tests.support.child_process import checkout_environment, run_command
from tests.support.clients.api_tokens import table
from tests.support.clients.cli_process import COMMAND
from tests.support.fakes.api_fixtures import configure

__all__ = ["configure"]

OLD = "# The first.\n" + table("first", 'read = [\n  "a/",\n]') + "\n# The last.\n" + table("z", "")


def replace_sleep(monkeypatch, sleep):
    # Don't patch `time.sleep` itself, because earlier tests' threads still poll their token files.
    monkeypatch.setattr("gossip.management.commands.gossip.time", SimpleNamespace(sleep=sleep))


@pytest.fixture
def file(tmp_path, configure, monkeypatch):
    file = tmp_path / "tokens.toml"
    file.write_text(OLD)
    configure(tokens_file=file)
    replace_sleep(monkeypatch, lambda _: None)
    return file


def gossip(*arguments):
    output, errors = StringIO(), StringIO()
    call_command("gossip", *arguments, stdout=output, stderr=errors)
    return output.getvalue(), errors.getvalue()


def test_grant_adds_token_and_revoke_restores_file(file):
    file.chmod(0o640)
    token, notice = gossip("grant", "shop", "--read", "é/", 'a"', "--read", "b", "--tags", "shop")
    rights = TokensFile(file, frozenset()).find(token.strip().encode())
    assert (rights.scope["read"], rights.scope["tags"]) == (("é/", 'a"', "b"), ("shop",))
    assert "on this machine only" in notice
    assert "on this machine only" in gossip("revoke", "shop")[1]
    assert (file.read_text(), file.stat().st_mode & 0o777) == (OLD, 0o640)
    assert list(file.parent.iterdir()) == [file]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_revoke_keeps_comment_of_next_token(file, newline):
    file.write_text(f"\ufeff{OLD.rstrip()}", newline=newline)
    gossip("revoke", "first")
    assert tomllib.loads(file.read_text()).keys() == {"z"}
    assert "# The last." in file.read_text()


@pytest.mark.parametrize(
    ("content", "arguments", "message"),
    [
        (OLD, ("grant", "first"), "already has a token 'first'"),
        (OLD, ("grant", "shop", "--tags", "a b"), "Each name in `tags`"),
        (OLD, ("revoke", "firs"), "It has: first, z"),
        ("[shop", ("grant", "other"), "isn't valid TOML"),
        (f'a = {{sha256 = "{"0" * 64}"}}', ("revoke", "a"), "by hand"),
    ],
)
def test_refusal_leaves_file_unchanged(file, content, arguments, message):
    file.write_text(content)
    with pytest.raises(CommandError, match=message):
        gossip(*arguments)
    assert file.read_text() == content


def test_grant_without_token_file_names_variable(configure):
    configure(tokens_file=None)
    with pytest.raises(CommandError, match="Set GOSSIP_TOKENS_FILE"):
        gossip("grant", "shop")


def test_grant_reports_empty_prefix(file):
    assert "has no limit for: write" in gossip("grant", "shop", "--write", "")[1]


def test_concurrent_grants_keep_every_token(file):
    with ThreadPoolExecutor(8) as pool:
        made = list(pool.map(lambda number: gossip("grant", f"n{number}")[0].strip(), range(16)))
    assert all(sha256(token.encode()).hexdigest() in file.read_text() for token in made)


def test_token_command_takes_same_options():
    assert tomllib.loads(gossip("token", "shop", "--write", "shop/")[0])["shop"]["write"] == [
        "shop/"
    ]


@pytest.mark.slow
def test_grant_refuses_output_into_token_file(file):
    env = checkout_environment(GOSSIP_TOKENS_FILE=str(file))
    with file.open("a") as output:
        done = run_command([*COMMAND, "grant", "shop"], env=env, stdout=output, status=1)
    assert "leave out `>>`" in done.stderr
    assert file.read_text() == OLD


@pytest.mark.parametrize("arguments", [("grant", "shop"), ("revoke", "first")])
def test_command_returns_only_after_node_has_applied_change(file, monkeypatch, arguments):
    node = TokensFile(file, frozenset())

    def poll_for(seconds):
        for _ in range(int(seconds / POLL_INTERVAL)):
            node.poll()
        # Another command's change would make the node start its wait again.
        directory = os.open(file.parent, os.O_RDONLY)
        with pytest.raises(BlockingIOError):
            fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.close(directory)

    replace_sleep(monkeypatch, poll_for)
    token = gossip(*arguments)[0].strip()
    assert node.find(token.encode()) if token else not node.find(b"first")
