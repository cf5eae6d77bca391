"""Tests that a merge rejects deletes and edited values, with and without `--url`."""

import json

import pytest

from tests.support.clients.cli_process import Script
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]


class Target:
    """Imports into a running node or a local database, under a prefix that only one test uses."""

    def __init__(self, directory, options):
        self.script = Script("", directory, GOSSIP_DATA_DIR=str(directory / "local"))
        self.options = options
        self.prefix = f"{directory.name}/"

    def load(self, entries, *options):
        lines = [{"key": self.prefix + key, "version": 5} | each for key, each in entries.items()]
        export = [{"format": "gossipnode-state", "release": 1}, *lines, {"entries": len(lines)}]
        return self.script("import", "-", *self.options, *options, given=json.dumps(export))

    def values(self):
        export = self.script("export", "-", "--prefix", self.prefix, *self.options).output
        lines = map(json.loads, export.replace(self.prefix, "").splitlines())
        lasting = (line for line in lines if "value" in line and "expiresAt" not in line)
        return {line["key"]: line["value"] for line in lasting}

    def named(self, done, keys):
        return {key for key in keys if repr(self.prefix + key) in done.errors}


@pytest.fixture(params=["local", "url"])
def target(request, node, tmp_path):
    return Target(tmp_path, ["--url", url(node)] if request.param == "url" else [])


def test_merge_names_all_deleted_keys_and_requires_delete_option(target):
    tombstone = {"deleted": True, "version": 9}
    deletes = {str(number): tombstone for number in range(101)}
    deletes["expired"] = {"value": 2, "version": 9, "expiresAt": 10}
    target.load({key: {"value": 1} for key in [*deletes, "newer"]})
    harmless = {"absent": tombstone, "newer": tombstone | {"version": 4}, "new": {"value": 3}}
    entries = deletes | harmless
    for options in (["--dry-run"], []):
        done = target.load(entries, *options)
        assert (done.code, target.named(done, entries)) == (1, set(deletes))
        assert "--delete" in done.errors
    assert target.values() == dict.fromkeys([*deletes, "newer"], 1)
    assert target.load(harmless).code == 0
    for options, verb in ((["--dry-run"], "would"), ([], "will")):
        done = target.load(entries, "--delete", *options)
        assert (done.code, target.named(done, entries)) == (0, set(deletes))
        assert f"{verb} delete 102 keys" in done.errors
        assert "105 entries" in done.errors.splitlines()[-1]
    assert target.values() == {"newer": 1, "new": 3}


def test_edited_export_is_rejected_unless_overwrite_is_set(target):
    # Swap the values, so that one edit has the higher hash and the other has the lower one.
    one, two = ({"value": value, "origin": "writer"} for value in (1, None))
    target.load({"a": one, "b": two, "same": one})
    edited = {"a": two, "b": one, "same": one, "added": one}
    for options in (["--dry-run"], []):
        done = target.load(edited, *options)
        assert (done.code, done.output, target.named(done, edited)) == (1, "", {"a", "b"})
        assert "--overwrite" in done.errors
        assert "replaces newer values and restores deleted keys" in done.errors
    assert target.values() == {"a": 1, "b": None, "same": 1}
    assert target.load(edited, "--overwrite").code == 0
    assert target.values() == {"a": None, "b": 1, "same": 1, "added": 1}


def test_other_ties_are_merged_with_warning(target):
    written = {"value": 1, "origin": "writer"}
    target.load({"legacy": {"value": 1}, "concurrent": written, "deleted": written})
    entries = {
        "legacy": {"value": 2},
        "concurrent": {"value": 2, "origin": "other"},
        "deleted": {"deleted": True, "origin": "writer"},
    }
    done = target.load(entries, "--delete")
    assert (done.code, target.named(done, entries)) == (0, set(entries))
    assert "same version for 3 keys" in done.errors
    assert target.values() == {"legacy": 2, "concurrent": 2}
