"""Tests for parsing and reloading the cluster keys file and the members file."""

import os
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.admission_files import (
    MAX_KEYS,
    MEMBERS,
    AdmissionFiles,
    member_line,
    startup_warnings,
)
from gossip.conf.cluster_key import new_key, read_key, write_key
from gossip.conf.followed_files import MAX_TEXT_SIZE
from gossip.core.errors import ConfigurationError
from gossip.core.trust.admission_rules import Admission, ClusterKey, Rules
from gossip.stores.identity import resolve

OLD, NEW = (write_key(ClusterKey(letter * 32)) for letter in (b"o", b"n"))
NODE_KEY, OTHER_KEY = "0a" * 32, "ff" * 32


def key(text: str) -> ClusterKey:
    found = read_key(text)
    assert found is not None
    return found


class Operator:
    """Writes both files, and configures a node with them."""

    def __init__(self, directory: Path) -> None:
        self.keys = directory / "cluster.keys"
        self.members = directory / "members"
        self.variables = {"GOSSIP_CLUSTER": "eu"}
        self.identity = resolve("node-1", None, directory)

    def writes_keys(self, content: str | bytes) -> None:
        self._write(self.keys, content)
        self.variables["GOSSIP_CLUSTER_KEYS_FILE"] = str(self.keys)

    def writes_members(self, content: str | bytes) -> None:
        self._write(self.members, content)
        self.variables["GOSSIP_MEMBERS_FILE"] = str(self.members)

    def rules(self) -> Rules:
        return self.start().rules

    def start(self) -> AdmissionFiles:
        return AdmissionFiles(load(self.variables, Path("/")))

    def concerns(self) -> list[str]:
        node = load(self.variables, Path("/"))
        return list(startup_warnings(node, self.identity, AdmissionFiles(node).rules))

    def refusal(self) -> str:
        with pytest.raises(ConfigurationError) as caught:
            self.rules()
        return str(caught.value)

    def _write(self, path: Path, content: str | bytes) -> None:
        path.write_bytes(content if isinstance(content, bytes) else content.encode())


@pytest.fixture
def operator(tmp_path: Path) -> Operator:
    return Operator(tmp_path)


def test_only_local_nodes_may_join_unless_admission_is_turned_off(operator: Operator) -> None:
    assert operator.rules() == Rules(cluster="eu", local_only=True)
    assert operator.concerns() == []
    operator.variables["GOSSIP_ADMISSION"] = "off"
    assert operator.rules() == Rules(cluster="eu")
    [line] = operator.concerns()
    assert line.startswith("GOSSIP_ADMISSION=off: anyone who can reach this node can join")


def test_keys_and_members_files_define_admission_rules(operator: Operator) -> None:
    operator.writes_keys(f"{NEW}\n{OLD}\n")
    operator.writes_members(f"node-1 {NODE_KEY}\nnode-1 {OTHER_KEY}\nnode-2 {NODE_KEY}\n")
    assert operator.rules() == Rules(
        cluster="eu",
        mode=Admission.REQUIRE,
        keys=(key(NEW), key(OLD)),
        members=frozenset(
            {("node-1", NODE_KEY), ("node-1", OTHER_KEY), ("node-2", NODE_KEY)},
        ),
    )


AS_SAVED = {
    "no final newline": "{0}\n{1}",
    "line ends of Windows": "{0}\r\n{1}\r\n",
    "spaces around": "  {0}  \n\t{1}\t\n",
    "empty lines": "\n\n{0}\n  \n{1}\n\n",
    "comments": "# ours\n{0}  # since May\n#gossipkey_\n   # more\n{1}\t#\n",
    "a mark before each part": "\ufeff{0}\n\ufeff{1}\n",
    "said twice": "{0}\n{1}\n{0}\n",
}


@pytest.mark.parametrize("layout", AS_SAVED.values(), ids=AS_SAVED)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_files_accept_byte_order_mark_comments_and_blank_lines(
    operator: Operator, layout: str, encoding: str
) -> None:
    operator.writes_keys(layout.format(NEW, OLD).encode(encoding))
    lines = (f"node 1#a \t {NODE_KEY.upper()}", f"é 0x{OTHER_KEY}")
    operator.writes_members(layout.format(*lines).encode(encoding))
    found = operator.rules()
    assert found.keys == (key(NEW), key(OLD))
    assert found.members == {("node 1#a", NODE_KEY), ("é", OTHER_KEY)}


NO_KEYS = [
    ("", "The file contains no cluster key"),
    ("# only words\n\n", "The file contains no cluster key"),
    (f"{OLD}\n\n{NEW[:-1]}\n", "Line 3 isn't a valid cluster key"),
    (f"{OLD}{NEW}\n", "Line 1 isn't a valid cluster key"),
    (
        f"# ours{NEW}\n",
        "The key on line 1 is ignored, because it is part of a comment",
    ),
    (f"{OLD} {NEW}", "Line 1 isn't a valid cluster key"),
    (f"key={OLD}", "Line 1 isn't a valid cluster key"),
    ("correct horse battery staple", "Line 1 isn't a valid cluster key"),
    (f"{OLD}\n".encode() + b"\xff\n", "The file isn't encoded as UTF-8"),
    *((OLD.encode(name), "The file isn't encoded as UTF-8") for name in ("utf-16", "utf-16-le")),
    (
        "\n".join(write_key(new_key()) for _ in range(MAX_KEYS + 1)),
        f"Line {MAX_KEYS + 1} exceeds the limit of {MAX_KEYS} cluster keys",
    ),
    ("\n" * (MAX_TEXT_SIZE + 1), "The file is larger than the limit of 16,777,216 bytes"),
]


@pytest.mark.parametrize(("content", "problem"), NO_KEYS, ids=[row[1] for row in NO_KEYS])
def test_invalid_keys_file_is_rejected_without_revealing_keys(
    operator: Operator, content: str | bytes, problem: str
) -> None:
    operator.writes_keys(content)
    line = operator.refusal()
    assert line.startswith(f"GOSSIP_CLUSTER_KEYS_FILE={operator.keys} can't be used. {problem}")
    assert line.isprintable()
    for secret in (OLD, NEW, "horse"):
        assert secret[-20:] not in line


NO_MEMBERS = [
    ("#\n", "The file lists no members"),
    (f"node-1 {NODE_KEY}\nnode-2\n", "Line 2 isn't a node ID"),
    (NODE_KEY, "Line 1 isn't a node ID"),
    (
        f"# ours0x{OTHER_KEY} {NODE_KEY}",
        "The member on line 1 is ignored, because it is part of a comment",
    ),
    (f"node-1 {NODE_KEY}0", "Line 1 isn't a node ID"),
    (f"node-1 {NODE_KEY}node-2 {NODE_KEY}", "Line 1 isn't a node ID"),
    (f"node-1 {NODE_KEY} node-2 {NODE_KEY}", "Line 1 isn't a node ID"),
    (f"{'é' * 128}x {NODE_KEY}", "Line 1 isn't a node ID"),
    (f"\u200bnode-1 {NODE_KEY}", "Line 1 isn't a node ID"),
    (OLD, "Line 1 isn't a node ID"),
    ("a" + " " * 1_000_000 + "b", "Line 1 isn't a node ID"),
    (
        "\n".join(f"{number} {NODE_KEY}" for number in range(MEMBERS + 1)),
        f"Line {MEMBERS + 1} exceeds the limit of {MEMBERS:,} members",
    ),
]


@pytest.mark.parametrize(("content", "problem"), NO_MEMBERS, ids=[row[1] for row in NO_MEMBERS])
def test_invalid_members_file_is_rejected_with_reason(
    operator: Operator, content: str, problem: str
) -> None:
    operator.writes_members(content)
    line = operator.refusal()
    assert line.startswith(f"GOSSIP_MEMBERS_FILE={operator.members} can't be used. {problem}")
    assert OLD not in line


@pytest.mark.slow
def test_files_accept_maximum_number_of_keys_and_members(operator: Operator) -> None:
    operator.writes_keys("\n".join(write_key(new_key()) for _ in range(MAX_KEYS)))
    operator.writes_members(
        "\n".join(f"{number:0256} {NODE_KEY} # of somebody" for number in range(MEMBERS))
    )
    found = operator.rules()
    assert len(found.keys) == MAX_KEYS
    assert len(found.members or ()) == MEMBERS


def test_cluster_keys_file_is_rejected_if_missing_or_not_regular_file(
    operator: Operator, tmp_path: Path
) -> None:
    operator.variables["GOSSIP_CLUSTER_KEYS_FILE"] = str(tmp_path / "none")
    assert "none can't be used. The file can't be read (No such file or" in operator.refusal()
    os.mkfifo(tmp_path / "pipe")
    for path in (tmp_path, tmp_path / "pipe"):
        operator.variables["GOSSIP_CLUSTER_KEYS_FILE"] = str(path)
        assert "It is not a regular file." in operator.refusal()


def test_edited_keys_file_takes_effect_after_two_polls_read_same_content(
    operator: Operator,
) -> None:
    operator.writes_keys(f"{OLD}\n")
    files = operator.start()
    assert files.poll() is None
    operator.writes_keys(f"{NEW}\n")
    assert files.poll() is None
    # Simulate a write that was only half finished at the previous poll.
    operator.writes_keys(f"{NEW}\n{OLD}\n")
    assert files.poll() is None
    changed = files.poll()
    assert changed is files.rules
    assert changed.keys == (key(NEW), key(OLD))
    assert files.poll() is None
    assert files.problems == ()


MEMBER = f"0x{'1b' * 32} {OTHER_KEY}"
ENDS_IN_A_COMMENT = ["{0}\n# ours", "{0}  # since May", "{0} #", "{0}\n## old ##", "{0}\n# {0}"]


@pytest.mark.parametrize("layout", ENDS_IN_A_COMMENT)
@pytest.mark.parametrize("end", ["", "\n", " # new\r\n"])
def test_key_or_member_appended_to_comment_line_is_ignored_with_warning(
    operator: Operator, layout: str, end: str
) -> None:
    keys, members = layout.format(OLD), layout.format(f"node-1 {NODE_KEY}")
    operator.writes_keys(keys)
    operator.writes_members(members)
    running = operator.start()
    before = running.rules
    operator.writes_keys(keys + NEW + end)
    operator.writes_members(members + MEMBER + end)
    line = f"line {len(layout.splitlines())}"
    for files in running, operator.start():
        assert files.latest() == before
        assert [problem.partition(", because")[0] for problem in files.problems] == [
            f"admission-files: GOSSIP_CLUSTER_KEYS_FILE: The key on {line} is ignored",
            f"admission-files: GOSSIP_MEMBERS_FILE: The member on {line} is ignored",
        ]
        assert NEW[-20:] not in files.problems[0]

    operator.writes_keys(f"{keys}\n{NEW}")
    operator.writes_members(f"{members}\n{MEMBER}")
    assert running.latest().keys == (key(OLD), key(NEW))
    assert running.problems == ()


@pytest.mark.parametrize("comment", ["# {}", "#{}", " ## {}", "\ufeff#{}", "# old: {}", "# ({})"])
def test_commented_out_key_or_member_causes_no_warning(operator: Operator, comment: str) -> None:
    operator.writes_keys(f"{comment.format(NEW)}\n{OLD}")
    operator.writes_members(f"{comment.format(MEMBER)}\nnode-1 {NODE_KEY}")
    files = operator.start()
    assert (files.rules.keys, files.rules.members) == ((key(OLD),), {("node-1", NODE_KEY)})
    assert files.problems == ()


def test_editing_comment_does_not_change_rules(operator: Operator) -> None:
    operator.writes_keys(OLD)
    files = operator.start()
    operator.writes_keys(f"# ours\n{OLD}")
    assert (files.poll(), files.poll()) == (None, None)


def test_keys_file_replaced_through_symlink_is_reloaded(operator: Operator, tmp_path: Path) -> None:
    """Kubernetes updates a mounted secret by pointing a symbolic link to a new directory."""
    for name, text in (("first", OLD), ("second", NEW)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "cluster.keys").write_text(text)
    current = tmp_path / "current"
    current.symlink_to("first")
    operator.variables["GOSSIP_CLUSTER_KEYS_FILE"] = str(current / "cluster.keys")
    files = operator.start()
    (tmp_path / "next").symlink_to("second")
    (tmp_path / "next").replace(current)
    files.poll()
    changed = files.poll()
    assert changed is not None
    assert changed.keys == (key(NEW),)


BROKEN = {"missing": None, "empty": "", "malformed": "gossipkey_"}


@pytest.mark.parametrize("content", BROKEN.values(), ids=BROKEN)
def test_last_valid_cluster_keys_stay_in_use_if_keys_file_becomes_invalid(
    operator: Operator, content: str | None
) -> None:
    operator.writes_keys(OLD)
    operator.writes_members(f"node-1 {NODE_KEY}\nnode-2 {NODE_KEY}\n")
    files = operator.start()
    if content is None:
        operator.keys.unlink()
    else:
        operator.writes_keys(content)
    # Changes of the other file still take effect.
    operator.writes_members(f"node-1 {NODE_KEY}\n")
    files.poll()
    changed = files.poll()
    assert changed is not None
    assert changed.keys == (key(OLD),)
    assert changed.members == {("node-1", NODE_KEY)}
    [problem] = files.problems
    assert problem.startswith(f"admission-files: GOSSIP_CLUSTER_KEYS_FILE={operator.keys} can't be")
    assert problem.endswith(". The node keeps using the previous contents.")
    assert files.poll() is None
    assert files.problems == (problem,)

    operator.writes_keys(OLD)
    assert (files.poll(), files.poll()) == (None, None)
    assert files.problems == ()


def test_health_reason_for_invalid_keys_file_repeats_startup_error_without_file_content(
    operator: Operator,
) -> None:
    operator.writes_keys(OLD)
    files = operator.start()
    operator.writes_keys("a password")
    files.latest()
    [problem] = files.problems
    assert problem.startswith(f"admission-files: {operator.refusal()}")
    assert "password" not in problem


def test_keys_file_can_be_reread_on_demand_and_last_valid_keys_are_kept(operator: Operator) -> None:
    operator.writes_keys(OLD)
    files = operator.start()
    operator.writes_keys(f"{NEW}\n{OLD}")
    assert files.latest().keys == (key(NEW), key(OLD))
    operator.keys.unlink()
    assert files.latest().keys == (key(NEW), key(OLD))


def test_world_readable_keys_file_causes_warning(operator: Operator) -> None:
    operator.writes_keys(OLD)
    operator.keys.chmod(0o640)
    assert operator.concerns() == []
    operator.keys.chmod(0o644)
    [line] = operator.concerns()
    assert f"chmod o= {operator.keys}" in line


def test_network_reachable_node_warns_if_peers_can_join_without_authentication(
    operator: Operator,
) -> None:
    operator.variables |= {"HOST": "0.0.0.0", "GOSSIP_ADMISSION": "accept"}
    [line] = operator.concerns()
    assert line.startswith("GOSSIP_ADMISSION=accept: anyone who can reach this node can join")


def test_members_file_without_own_node_causes_warning(operator: Operator) -> None:
    me = operator.identity
    operator.writes_members(f"{me.node_id} {OTHER_KEY}\nnode-2 {me.key.public}\n")
    [line] = operator.concerns()
    assert "doesn't list this node" in line
    operator.writes_members(member_line(me.node_id, me.key.public))
    assert operator.concerns() == []


@pytest.mark.parametrize("node_id", ["0xabc", "node 7", "a#b", "é" * 128])
def test_generated_line_for_members_file_can_be_parsed(operator: Operator, node_id: str) -> None:
    operator.writes_members(member_line(node_id, NODE_KEY))
    assert operator.rules().members == {(node_id, NODE_KEY)}


@pytest.mark.parametrize("node_id", ["#7", " a", "a\nb", f"a {OTHER_KEY} #"])
def test_generating_line_for_members_file_fails_for_unrepresentable_node_id(node_id: str) -> None:
    with pytest.raises(ConfigurationError, match="can't be listed in a members file"):
        member_line(node_id, NODE_KEY)
