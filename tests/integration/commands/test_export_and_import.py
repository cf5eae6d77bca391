"""`manage.py gossip export` and `import` with real nodes."""

import json
import os
from pathlib import Path

import pytest

from gossip.transfer.files import atomic_write
from tests.integration.management_commands import gossip
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually


@pytest.fixture
def other(node: NodeProcess, tmp_path: Path) -> NodeProcess:
    """A node that was never started."""
    return NodeProcess(node.port, tmp_path / "other")


def test_export_and_import_copy_data_to_new_node(
    node: NodeProcess, other: NodeProcess, tmp_path: Path
) -> None:
    node.bring_up()
    node.client.set("a", {"n": 1})
    node.client.set("b", 2)
    node.client.delete("b")
    file = tmp_path / "state.jsonl"
    assert gossip(node, "export", str(file)) == (0, b"", "exported 2 entries\n")
    state = node.client.state()
    node.stop()
    expected = "imported 2 entries: 2 were newer than what was here\n"
    assert gossip(other, "import", str(file)) == (0, b"", expected)
    other.bring_up()
    assert other.client.state() == state
    other.stop()
    assert gossip(other, "export", "-") == (0, file.read_bytes(), "exported 2 entries\n")


def test_keys_imported_before_joining_lose_to_cluster_values_and_deletes(node, tmp_path):
    node.bring_up()
    node.client.set("limit", 500)
    node.client.set("retired", 1)
    node.client.delete("retired")
    new = NodeProcess(free_port(), tmp_path / "new")
    assert gossip(new, "import", "-", given=b'{"limit": 10, "retired": 1, "new": 1}')[0] == 0
    with NodeProcess(new.port, new.data_dir, settings={"GOSSIP_BOOTSTRAP_PEERS": node.url}) as new:
        eventually(lambda: node.client.data() == new.client.data())
        assert node.client.data() == {"limit": 500, "new": 1}


@pytest.mark.parametrize("known_by", ["bootstrap peers", "stored members"])
def test_import_into_stopped_cluster_node_requires_overwrite_or_delete(node, tmp_path, known_by):
    settings = {"GOSSIP_BOOTSTRAP_PEERS": node.url}
    member = NodeProcess(free_port(), tmp_path / "member", settings=settings)
    if known_by == "stored members":
        node.bring_up()
        with member:
            node.client.set("joined", 1)
            eventually(lambda: "joined" in member.client.data())
        member = NodeProcess(member.port, member.data_dir)

    def export_of(**entry):
        first = {"format": "gossipnode-state", "release": 1}
        return [first, {"key": "k", "version": 5, **entry}, {"entries": 1}]

    def load(document, *options):
        return gossip(member, "import", "-", *options, given=json.dumps(document).encode())

    for document, option in ((export_of(deleted=True), "--delete"), ({"k": 1}, "--overwrite")):
        before = gossip(member, "export", "-")[1]
        for dry in (["--dry-run"], []):
            status, _, errors = load(document, *dry)
            assert (status, option in errors) == (1, True)
        assert gossip(member, "export", "-")[1] == before
        assert load(document, option)[0] == 0
    assert load(export_of(value=1))[0] == 0


def test_import_into_stopped_single_node_needs_no_option(node):
    node.bring_up()
    node.stop()
    assert gossip(node, "import", "-", given=b'{"k": 1}')[0] == 0


def test_import_fails_while_node_is_running(node: NodeProcess) -> None:
    node.bring_up()
    status, _, errors = gossip(node, "import", "-")
    assert status == 1
    assert f"is in use by process {node.pid}. Stop the node" in errors
    assert "Traceback" not in errors


def test_import_reports_missing_file_while_node_is_running(
    node: NodeProcess, tmp_path: Path
) -> None:
    node.bring_up()
    status, _, errors = gossip(node, "import", str(tmp_path / "nope.json"))
    assert status == 1
    assert "nope.json: No such file or directory. Check the path" in errors


def test_import_and_export_errors_are_one_line(other: NodeProcess, tmp_path: Path) -> None:
    missing = tmp_path / "missing"
    for arguments, reason in (
        (("import", str(missing)), f"{missing}: No such file or directory"),
        (("import", "-"), "Nothing was imported from standard input. The input is empty"),
        (("export", str(missing / "file")), f"{missing / 'file'}: No such file or directory"),
    ):
        status, _, errors = gossip(other, *arguments)
        assert status == 1
        assert reason in errors
        assert errors.count("\n") == 1


def test_export_writes_through_symlink_or_pipe_without_replacing_it(tmp_path: Path) -> None:
    file, link, pipe = (tmp_path / name for name in ("state", "link", "pipe"))
    file.write_bytes(b"old")
    link.symlink_to(file)
    with atomic_write(str(link)) as target:
        target.write(b"new")
    assert (link.is_symlink(), file.read_bytes()) == (True, b"new")
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    with atomic_write(str(pipe)) as target:
        target.write(b"new")
    assert os.read(reader, 9) == b"new"
    os.close(reader)


def test_failed_export_leaves_existing_file_unchanged(other: NodeProcess, tmp_path: Path) -> None:
    file = tmp_path / "state.jsonl"
    file.write_text("before")
    status, _, errors = gossip(other, "export", str(file))
    assert status == 1
    assert "the file doesn't exist" in errors
    assert file.read_text() == "before"
    assert [path.name for path in tmp_path.iterdir() if path.is_file()] == [file.name]
