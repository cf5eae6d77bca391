"""`gossipnode import` and `export`, by URL and on a local directory."""

import json
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from gossipnode.cli.django_commands import BY_URL, DJANGO_COMMANDS
from gossipnode.cli.exit_codes import ExitCode
from gossipnode.cli.import_checks import FEW
from gossipnode.cli.main import main
from gossipnode.client import BadRequest, Client
from tests.support.clients.cli_process import Ended, Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]

LATER = 4_000_000_000_000
Run = Callable[..., Ended]


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Run:
    """Runs the command in this process, in the directory of the test."""
    monkeypatch.chdir(tmp_path)
    for name in ("GOSSIP_URL", "GOSSIP_TOKEN"):
        # `main` sets these variables. Setting them here makes monkeypatch restore them afterwards.
        monkeypatch.setenv(name, "")
    for name in ("GOSSIP_DATA_DIR", "PORT", "DATABASE_URL"):
        monkeypatch.delenv(name, raising=False)

    def run(*arguments: str) -> Ended:
        code = main(arguments)
        return Ended(code, *capsys.readouterr())

    return run


def saved(*documents: Any) -> str:
    Path("given.json").write_text("".join(f"{json.dumps(each)}\n" for each in documents))
    return "given.json"


def export_of(*entries: dict[str, Any]) -> list[Any]:
    return [{"format": "gossipnode-state", "release": 1}, *entries, {"entries": len(entries)}]


@pytest.mark.parametrize("form", ["export", "list", "object"])
@pytest.mark.parametrize(
    ("text", "cause"),
    [("9007199254740993", "as a string"), ('{"a": 1, "a": 2}', "'a' twice"), ('1, "value": 2', "")],
)
def test_import_refuses_value_that_would_change(
    run: Run, node: NodeProcess, form: str, text: str, cause: str
) -> None:
    values = {"inexact/fine": 10**18, "inexact/bad": "HERE"}
    entries = [{"key": key, "value": value, "version": 5} for key, value in values.items()]
    file = Path(saved(*{"export": export_of(*entries), "list": entries, "object": [values]}[form]))
    if form == "object":
        text = text.replace('"value"', '"inexact/bad"')
    file.write_text(file.read_text().replace('"HERE"', text))
    ended = run("import", str(file), "--url", url(node))
    assert ended.code != ExitCode.DONE
    assert cause in ended.errors
    assert "'inexact/bad'" in ended.errors
    assert node.client.data("inexact/") == {}


def test_merge_with_far_future_version_raises_bad_request(node: NodeProcess) -> None:
    with Client(url(node)) as client, pytest.raises(BadRequest, match="in milliseconds") as raised:
        client.merge([b'{"key":"late","value":1,"version":%d}' % 2**52])
    assert (raised.value.key, raised.value.reason) == ("late", "version")


def test_import_by_url_merges_export_keeping_versions_deletes_and_expiries(
    run: Run, node: NodeProcess, tmp_path: Path
) -> None:
    old = node.client.set("merge/gone", 1)
    node.client.set("merge/kept", "later")
    entries: list[dict[str, Any]] = [
        {"key": "merge/gone", "version": old + 1, "timestamp": old + 1, "deleted": True},
        {"key": "merge/kept", "value": "earlier", "version": 5},
        {"key": "merge/new", "value": None, "version": 5, "timestamp": 5, "expiresAt": LATER},
    ]
    file = saved(*export_of(*entries))
    tried = run("import", file, "--delete", "--dry-run", "--url", url(node))
    assert (tried.code, tried.output) == (0, "merge/gone\nmerge/new\n")
    assert node.client.data("merge/") == {"merge/gone": 1, "merge/kept": "later"}
    done = run("--url", url(node), "import", file, "--delete")
    assert "imported 3 entries: 2 were newer" in done.errors
    assert node.client.data("merge/") == {"merge/kept": "later", "merge/new": None}
    assert run("export", "out", "--prefix", "merge/", "--url", url(node)).code == 0
    first, gone, _, new, last = map(json.loads, Path("out").read_text().splitlines())
    assert [first, gone, new, last["entries"]] == [export_of()[0], entries[0], entries[2], 3]
    assert sorted(path.name for path in tmp_path.iterdir()) == [file, "out"]


@pytest.mark.parametrize("count", [2, FEW + 1_000])
def test_json_object_import_skips_existing_keys_unless_overwrite_is_set(
    run: Run, node: NodeProcess, count: int
) -> None:
    prefix = f"absent{count}/"
    values = {f"{prefix}{number}": number for number in range(count)}
    node.client.set(f"{prefix}1", "held")
    arguments = ("import", saved(values), "--url", url(node))
    assert f"{count:,} keys from a JSON object, 1 of which have a value" in (
        run(*arguments, "--overwrite", "--dry-run").errors
    )
    wrote = "1 key" if count == 2 else f"{count - 1:,} keys"
    assert f"wrote {wrote} from a JSON object; skipped 1 " in run(*arguments).errors
    assert node.client.data(prefix) == values | {f"{prefix}1": "held"}
    assert run(*arguments, "--overwrite").code == 0
    assert node.client.data(prefix) == values


@pytest.mark.parametrize("by_url", [True, False])
def test_consul_import_keeps_json_types_of_existing_keys(
    run: Run, node: NodeProcess, script: Script, by_url: bool
) -> None:
    before = {"types/flag": True, "types/list": [1], "types/text": "a", "types/price": 1}
    texts = dict(zip([*before, "types/new"], ["false", "[2]", "null", "free", "20"], strict=True))
    pairs = [
        {"key": k, "flags": 0, "value": b64encode(v.encode()).decode()} for k, v in texts.items()
    ]
    local = Script("", script.directory, GOSSIP_DATA_DIR=str(script.directory / "types"))
    command = (lambda *words: run(*words, "--url", url(node))) if by_url else local
    for document in (before, pairs):
        done = command("import", str(Path(saved(document)).resolve()), "--overwrite")
        assert done.code == 0, done.errors
    _, *entries, _ = map(
        json.loads, command("export", "-", "--prefix", "types/").output.splitlines()
    )
    found = {entry["key"]: entry["value"] for entry in entries}
    assert found == texts | {"types/flag": False, "types/list": [2]}


@pytest.mark.parametrize("by_url", [True, False])
def test_consul_import_refuses_json_that_would_become_text(run, node, script, by_url):
    local = Script("", script.directory, GOSSIP_DATA_DIR=str(script.directory / "newline"))
    command = (lambda *words: run(*words, "--url", url(node))) if by_url else local
    assert command("import", str(Path(saved({"newline/flag": True})).resolve())).code == 0
    pair = {"key": "newline/flag", "flags": 0, "value": b64encode(b"false\n").decode()}
    file = str(Path(saved([pair])).resolve())
    assert "skipped 1 that have a value" in command("import", file).errors
    done = command("import", file, "--overwrite")
    assert done.code == ExitCode.FAILED
    assert "'newline/flag'" in done.errors
    assert done.errors.endswith("without a final newline: false\n")
    assert '"value":true' in command("export", "-", "--prefix", "newline/").output


def test_large_consul_import_keeps_types_without_reading_each_key(run, node, monkeypatch):
    keys = [f"many-types/{number}" for number in range(10 * FEW + 1)]
    node.client.set(keys[0], 1)
    node.client.set(keys[1], "text")
    monkeypatch.delattr(Client, "get")
    pairs = [{"key": key, "flags": 0, "value": b64encode(b"5").decode()} for key in keys]
    assert run("import", saved(pairs), "--overwrite", "--url", url(node)).code == 0
    assert node.client.data("many-types/") == dict.fromkeys(keys, "5") | {keys[0]: 5}


@pytest.mark.parametrize("source", ["export", "backup"])
def test_import_with_restore_option_recovers_deleted_keys_under_prefix(
    run: Run, node: NodeProcess, script: Script, source: str
) -> None:
    lost, other = f"{source}/lost/", f"{source}/other"
    with Client(url(node)) as client:
        for key in (f"{lost}a", f"{lost}changed", f"{lost}deleted", other):
            client.set(key, "saved")
        ends = client.set(f"{lost}lease", "saved", ttl=600).expires_at
        client.delete(f"{lost}deleted")
        local = Script("", script.directory, GOSSIP_DATA_DIR=str(node.data_dir))
        assert local(source, "copy").code == 0
        client.delete_prefix(f"{source}/")
        client.set(f"{lost}changed", "since")
        assert run("import", "copy", "--restore", "--prefix", lost, "--url", url(node)).code == 0
        found = {entry.key.removeprefix(lost): entry for entry in client.entries(f"{source}/")}
    values = {key: entry.value for key, entry in found.items()}
    assert values == {"a": "saved", "changed": "since", "lease": "saved"}
    assert found["lease"].expires_at == pytest.approx(ends, abs=60_000)


def test_error_in_last_line_imports_nothing(run: Run, node: NodeProcess) -> None:
    good = [{"key": f"fault/{number}", "value": 1} for number in range(1_500)]
    done = run("import", saved(*good, {"key": "fault/x"}), "--url", url(node))
    assert done.code == ExitCode.FAILED
    assert "given.json. Error on line 1501: it has neither `value`" in done.errors
    assert node.client.data("fault/") == {}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["missing"], "missing: No such file"),
        (["."], "isn't a backup"),
        (["given.json", "--prefix", "typo/"], "no key begins with 'typo/'"),
    ],
)
def test_import_fails_for_missing_source_or_unmatched_prefix(
    run: Run, node: NodeProcess, arguments: list[str], expected: str
) -> None:
    saved({"a": 1})
    done = run("import", *arguments, "--url", url(node))
    assert done.code == ExitCode.FAILED
    assert expected in done.errors


@contextmanager
def failing_node(
    *answers: tuple[int, Any] | None, stale: str = ""
) -> Iterator[tuple[str, list[Any]]]:
    """Start a fake node that sends `answers` in order, and yield its URL and the bodies it gets.

    An answer of None closes the connection without a response.
    """
    left, bodies = list(answers), []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if (answer := left.pop(0)) is not None:
                status, body = answer
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                if stale:
                    self.send_header("Gossip-Stale", stale)
                self.end_headers()
                self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

        def do_POST(self) -> None:
            bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.do_GET()

        def log_message(self, *_: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", bodies
        finally:
            server.shutdown()


def exported(*entries):
    """Return a node's response to an export request."""
    lines = (json.dumps(each, separators=(",", ":")) + "\n" for each in export_of(*entries))
    return 200, "".join(lines).encode()


@pytest.mark.parametrize("stale", ["behind", ""], ids=["stale", "unreadable"])
@pytest.mark.parametrize("ended", [{"deleted": True}, {"value": 1, "expiresAt": 10}])
def test_merge_of_deletes_that_cannot_be_checked_requires_delete_option(run, stale, ended):
    file = saved(*export_of({"key": "a", "version": 5} | ended))
    merged = 200, {"success": True, "newer": 1}
    check = [exported()] if stale else [(403, {"success": False, "message": "no"}), merged]
    for options, code, sent in (([], ExitCode.FAILED, 0), (["--delete"], 0, 1)):
        with failing_node(*check, merged, stale=stale) as (address, bodies):
            done = run("import", file, *options, "--url", address)
        assert (done.code, sum(len(body["entries"]) for body in bodies)) == (code, sent)
        assert ("would delete keys" in done.errors) == (not options)
        assert "--restore" not in done.errors


def listed(**entries):
    return 200, {"success": True, "state": {"data": entries}}


def test_new_writes_to_stale_node_require_overwrite_option(run):
    file = saved({"a": 1})
    written = 200, {"success": True, "results": [{"key": "a", "version": 5}]}
    with failing_node(listed(), written, stale="minority") as (address, bodies):
        refused = run("import", file, "--url", address)
        assert (refused.code, bodies) == (ExitCode.FAILED, [])
        assert "Gossip-Stale: minority" in refused.errors
        assert run("import", file, "--overwrite", "--url", address).code == 0


@pytest.mark.parametrize("line", ["PORT=3002", "GOSSIP_DATA_DIR=local"])
def test_node_selected_only_in_dotenv_is_usage_error(run, line):
    Path(".env").write_text(line)
    done = run("import", saved({"a": 1}))
    assert (done.code, ".env sets" in done.errors) == (ExitCode.USAGE, True)


def test_dotenv_in_other_encoding_is_usage_error(run):
    Path(".env").write_text("PORT=3002", "utf-16")
    done = run("import", saved({"a": 1}))
    assert (done.code, "isn't encoded as UTF-8" in done.errors) == (ExitCode.USAGE, True)


def test_repeated_merge_sends_entries_again_to_confirm_copies(run):
    entry = {"key": "a", "value": 1, "version": 5, "timestamp": 5}
    late = 504, {"success": False, "message": "made", "copies": 1}
    with failing_node(exported(entry), late) as (address, bodies):
        done = run("import", saved(*export_of(entry)), "--copies", "2", "--url", address)
    assert (done.code, bodies[0]["entries"]) == (ExitCode.UNCONFIRMED, [entry])


@pytest.mark.parametrize(("status", "attempts"), [(403, 1), (404, 1), (503, 3)])
def test_merge_without_deletes_continues_with_warning_if_node_cannot_be_read(run, status, attempts):
    refusals = [(status, {"success": False, "message": "no"})] * attempts
    merged = [(200, {"success": True, "newer": count}) for count in (0, 1)]
    file = saved(*export_of({"key": "a", "value": 1, "version": 5}))
    with failing_node(*refusals, *merged) as (address, _):
        done = run("import", file, "--url", address)
    assert done.code == 0
    assert "1 were newer" in done.errors
    assert "Can't check the file for edited values" in done.errors


@pytest.mark.parametrize(
    ("failure", "code", "doubt"),
    [
        (None, ExitCode.UNKNOWN, " The next 1,000 may have been written."),
        ((200, b"<html>"), ExitCode.FAILED, " The next 1,000 may have been written."),
        ((507, {"success": False, "message": "full"}), ExitCode.REFUSED, ""),
    ],
)
def test_import_reports_progress_if_node_fails_halfway(
    run: Run, failure: Any, code: ExitCode, doubt: str
) -> None:
    entries = [{"key": f"{number:04}", "value": 1, "version": 1} for number in range(2_500)]
    with failing_node(exported(), (200, {"success": True, "newer": 1_000}), failure) as (
        address,
        bodies,
    ):
        done = run("import", saved(*export_of(*entries)), "--url", address)
    assert (done.code, len(bodies)) == (code, 2)
    assert f"Imported 1,000 of 2,500 entries, up to the key '0999'.{doubt} Run the" in done.errors


@pytest.mark.parametrize("options", [[], ["--overwrite"]], ids=["merge", "writes"])
def test_unconfirmed_import_sends_all_batches_before_failing(run, options):
    entries = [{"key": f"{number:04}", "value": 1, "version": 1} for number in range(2_500)]
    late = 504, {"success": False, "message": "made", "copies": 1}
    results = [{"key": entry["key"], "version": 5} for entry in entries[2_000:]]
    confirmed = 200, {"success": True, "newer": 500, "results": results, "copies": 2}
    check = [] if options else [exported()]
    with failing_node(*check, late, late, confirmed) as (address, bodies):
        file = saved(*export_of(*entries))
        done = run("import", file, *options, "--copies", "all", "--url", address)
    sent = [each["key"] for body in bodies for each in body["writes" if options else "entries"]]
    assert (done.code, sent) == (ExitCode.UNCONFIRMED, [entry["key"] for entry in entries])
    assert "The import is complete, but too few" in done.errors


@pytest.mark.parametrize(
    ("key", "status", "expected"),
    [("a", 409, "skipped 1 that have a value"), (f"@0x{'0' * 64}/a", 403, "only their own node")],
)
def test_import_skips_key_written_concurrently_or_owned_by_another_node(
    run: Run, key: str, status: int, expected: str
) -> None:
    absent = [(404, {"success": False, "message": "no", "reason": "missing-key"})] * 2
    reason = "owner" if status == 403 else "condition"
    refused = status, {"success": False, "message": "no", "key": key, "reason": reason}
    taken = 200, {"success": True, "results": [{"key": "b", "version": 5}]}
    with failing_node(listed(), *absent, refused, taken) as (address, bodies):
        done = run("import", saved({key: 1, "b": 2}), "--url", address)
    assert done.code == 0
    assert "wrote 1 key from" in done.errors
    assert expected in done.errors
    assert bodies[-1] == {"writes": [{"key": "b", "value": 2, "ifVersion": 0}]}


def test_interrupted_export_keeps_existing_file(run: Run) -> None:
    Path("out").write_text("before")
    cut = b'{"format":"gossipnode-state","release":1}\n{"key":"a","value":1,"version":1}\n'
    with failing_node((200, cut)) as (address, _):
        done = run("export", "out", "--url", address)
    assert (done.code, Path("out").read_text()) == (ExitCode.UNREACHABLE, "before")


@pytest.mark.parametrize("by_url", [True, False])
def test_export_with_unmatched_prefix_fails_and_keeps_existing_file(node, script, by_url):
    if not by_url:
        script = Script("", script.directory, GOSSIP_DATA_DIR=str(node.data_dir))
    file = script.directory / "out"
    file.write_text("before")
    for name in ("out", "new"):
        done = script("export", name, "--prefix", "typo/")
        assert done.code == ExitCode.FAILED
        assert "no key begins with 'typo/'" in done.errors
    assert (list(script.directory.iterdir()), file.read_text()) == ([file], "before")


def test_import_and_export_use_gossip_url_and_name_node(node, tmp_path):
    script = Script(url(node), tmp_path, PORT="3002")
    imported = script("import", "-", "--copies", "1", given='{"usual/a": 1}')
    assert node.client.data("usual/") == {"usual/a": 1}
    exported = script("export", "-", "--prefix", "usual/")
    assert '"usual/a"' in exported.output
    assert all(f"the node is {url(node)}\n" in done.errors for done in (imported, exported))
    assert list(tmp_path.iterdir()) == []


def test_import_uses_default_url_without_variables(run, node, monkeypatch):
    monkeypatch.delenv("GOSSIP_URL")
    monkeypatch.setattr("gossipnode.client.address.DEFAULT", url(node))
    assert run("import", saved({"default/a": 1})).code == 0
    assert node.client.data("default/") == {"default/a": 1}


@pytest.mark.parametrize("command", BY_URL)
@pytest.mark.parametrize(
    "variables",
    [
        {"PORT": "3002"},
        {"DATABASE_URL": "sqlite:///other"},
        {"DJANGO_SETTINGS_MODULE": "shop.settings"},
        {"GOSSIP_DATA_DIR": ""},
        {"GOSSIP_DATA_DIR": "local", "GOSSIP_URL": "http://localhost:1"},
    ],
    ids=" ".join,
)
def test_ambiguous_node_is_usage_error(run, monkeypatch, command, variables):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    done = run(command, saved({"a": 1}))
    assert done.code == ExitCode.USAGE
    assert all(name in done.errors for name in [*variables, "--url"])


def test_import_with_data_dir_writes_to_local_database(tmp_path: Path) -> None:
    directory = tmp_path / "local"
    local = Script("", tmp_path, GOSSIP_DATA_DIR=str(directory))
    tried = local("import", "-", "--dry-run", given='{"a": 1}')
    assert tried.output == "a\n"
    assert local("import", "-", given='{"a": }').code == 1
    assert not directory.exists()
    ahead = int(time.time() * 1_000) + 10**9
    held = export_of(
        {"key": "a", "value": "held", "version": 5}, {"key": "b", "deleted": True, "version": ahead}
    )
    assert local("import", "-", given=json.dumps(held)).code == 0
    assert local("import", "-", "--dry-run", given='{"a": 1, "b": 2}').output == "b\n"
    assert "wrote 1 key from" in local("import", "-", given='{"a": 1, "b": 2}').errors
    assert "wrote 1 key from" in local("import", "-", "--overwrite", given='{"b": 3}').errors
    _, *entries, _ = map(json.loads, local("export", "-").output.splitlines())
    assert [entry["value"] for entry in entries] == ["held", 3]
    errors = local("export", "-", "--prefix", "b").errors
    assert f"the database is {directory}" in errors
    assert "exported 1 entries" in errors


@pytest.mark.parametrize(
    "arguments",
    [
        *(
            [option, "x", name, *["new"] * (name in {"backup", "grant", "revoke", "token"})]
            for option in ("--url", "--token")
            for name in DJANGO_COMMANDS
            if name not in BY_URL
        ),
        ["backup", "new", "--url", "x"],
        ["--token", "x", "import", "-"],
        ["export", "-", "--token", "x"],
        ["--url", "", "import", "-"],
        ["import", "-", "--url", ""],
        ["--url", "", "delete", "--prefix", "a"],
        ["delete", "--prefix", "a", "--url", ""],
    ],
    ids=" ".join,
)
def test_unusable_url_or_token_option_is_usage_error(
    run: Run, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GOSSIP_DATA_DIR", "local")
    done = run(*arguments)
    assert (done.code, done.output) == (ExitCode.USAGE, "")
    assert "--url" in done.errors or "--token" in done.errors


def test_import_rejects_empty_prefix(run: Run) -> None:
    nobody = f"http://127.0.0.1:{free_port()}"
    done = run("import", saved({"a": 1}), "--overwrite", "--prefix", "", "--url", nobody)
    assert done.code == ExitCode.USAGE
    assert "--prefix: The prefix is empty" in done.errors


@pytest.mark.parametrize(
    "command",
    [
        ["set", "copies/k", "new"],
        ["delete", "copies/k"],
        ["delete", "--prefix", "copies/"],
        ["import", "given.json"],
        ["import", "given.json", "--overwrite"],
    ],
    ids=" ".join,
)
def test_all_write_commands_support_copies_option(
    run: Run, node: NodeProcess, command: list[str]
) -> None:
    saved(
        *export_of(
            {"key": "copies/k", "value": "new", "version": node.client.set("copies/k", 0) + 1}
        )
    )
    for copies, code in (("2", ExitCode.UNREACHABLE), ("0", ExitCode.USAGE), ("", ExitCode.USAGE)):
        done = run(*command, "--url", url(node), "--copies", copies)
        assert done.code == code, done.errors
        assert "copies" in done.errors, done.errors
    assert node.client.data("copies/") == {"copies/k": 0}
    assert run(*command, "--url", url(node), "--copies", "all").code == 0
    assert node.client.data("copies/") == ({} if "delete" in command else {"copies/k": "new"})


def test_delete_prefix_reports_deletes_that_reached_too_few_replicas(run: Run) -> None:
    late = {"success": False, "message": "The write is made", "copies": 1}
    found = listed(a={"value": 1, "version": 1})
    allowed = 200, {"success": True, "foreign": [], "signaturesRequired": False}
    with failing_node(found, allowed, (504, late)) as (address, bodies):
        done = run("delete", "--prefix", "a", "--copies", "2", "--url", address)
    assert done.code == ExitCode.UNCONFIRMED
    assert ["check" in body for body in bodies] == [True, False]
    assert "deleted 1 key, but too few nodes confirmed it" in done.errors


def test_local_import_rejects_copies_option(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GOSSIP_DATA_DIR", "local")
    done = run("import", saved({"a": 1}), "--copies", "2")
    assert done.code == ExitCode.USAGE
    assert "--copies needs --url" in done.errors
