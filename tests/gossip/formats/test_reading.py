"""Tests that every import format is read correctly, and that invalid files give clear errors."""

import gzip
import json
import tracemalloc
from collections.abc import Callable, Iterator
from io import BufferedReader, BytesIO
from typing import Any

import pytest

from gossip.core.limits import Limits
from gossip.formats import json_scanner
from gossip.formats.detection import Format
from gossip.formats.json_scanner import ArchiveFault
from gossip.formats.reading import Reader
from gossip.transfer.files import decoded

VALUES = {"a/ä": "Grüße", "b": '{"n": 1}'}
FIRST = {"format": "gossipnode-state", "release": 1}
LISTED = [{"key": key, "value": value, "version": 7} for key, value in VALUES.items()]
STATE = {key: {"value": value, "version": 7, "timestamp": 7} for key, value in VALUES.items()}
DOCUMENTS: dict[Format, list[Any]] = {
    Format.EXPORT: [FIRST, *LISTED, {"entries": 2}],
    Format.LIST: LISTED,
    Format.OBJECT: [VALUES],
    Format.DATA: [{"success": True, "data": VALUES}],
    Format.STATE: [{"success": True, "state": {"nodeId": "n", "dataCount": 2, "data": STATE}}],
    Format.CONSUL: [
        [
            {"key": "a/", "flags": 0, "value": ""},
            {"key": "a/ä", "flags": 0, "value": "R3LDvMOfZQ=="},
            {"key": "b", "flags": 42, "value": "eyJuIjogMX0="},
        ]
    ],
}


def text(documents: list[Any], **layout: Any) -> str:
    return "".join(
        json.dumps(each, **{"ensure_ascii": False} | layout) + "\n" for each in documents
    )


SAVED: dict[str, Callable[[list[Any]], bytes]] = {
    "plain": lambda each: text(each).encode(),
    "no last line break": lambda each: text(each).strip().encode(),
    "escaped": lambda each: text(each, ensure_ascii=True).encode(),
    "indented and sorted": lambda each: text(each, indent="\t", sort_keys=True).encode(),
    "Notepad": lambda each: text(each, indent=2).replace("\n", "\r\n").encode("utf-8-sig"),
    "PowerShell": lambda each: text(each).replace("\n", "\r\n").encode("utf-16"),
    "big-endian": lambda each: f"\ufeff\n\n{text(each)}\n".encode("utf-16-be"),
    "UTF-16 without byte-order mark": lambda each: text(each).encode("utf-16-le"),
}


def read(given: bytes | str, **options: Any) -> tuple[Format, dict[str, Any]]:
    data = given.encode() if isinstance(given, str) else given
    with decoded(BufferedReader(BytesIO(data))) as parts:
        reader = Reader(parts, Limits(), 10**13, **options)
        return reader.format, {entry.key: entry.data for _, entry in reader}


@pytest.mark.parametrize("way", SAVED)
@pytest.mark.parametrize("known", Format)
def test_formats_are_detected_and_read_in_any_layout_and_encoding(known: Format, way: str) -> None:
    assert read(SAVED[way](DOCUMENTS[known])) == (known, VALUES)


@pytest.mark.parametrize("known", Format)
def test_prefix_filters_keys(known: Format) -> None:
    assert read(text(DOCUMENTS[known]), prefix="a/") == (known, {"a/ä": "Grüße"})


@pytest.mark.parametrize("known", Format)
def test_truncated_file_is_rejected(known: Format) -> None:
    whole = text(DOCUMENTS[known]).strip()
    for end in range(len(whole)):
        # The list format has no end marker, so a list that is cut after a whole line is still
        # valid.
        if known is not Format.LIST or not whole[:end].strip().endswith("7}"):
            with pytest.raises(ArchiveFault):
                read(whole[:end])


@pytest.mark.parametrize(
    ("documents", "known"),
    [
        ([DOCUMENTS[Format.EXPORT]], Format.EXPORT),
        ([LISTED], Format.LIST),
        (DOCUMENTS[Format.CONSUL][0], Format.CONSUL),
        ([[{k.title(): v for k, v in e.items()} for e in DOCUMENTS[Format.CONSUL][0]]], "consul"),
        ([{"success": True, "data": {key: value}} for key, value in VALUES.items()], Format.DATA),
        ([DOCUMENTS[Format.STATE][0]["state"]], Format.STATE),
    ],
)
def test_format_variants_produced_by_jq_and_curl_are_read(documents: list[Any], known: str) -> None:
    assert read(text(documents)) == (known, VALUES)


@pytest.mark.parametrize(
    "plain", [{}, {"data": {"a": 1}}, {"success": True, "data": {}, "b": 1}, {"key": 1, "b": 2}]
)
def test_plain_object_resembling_other_format_is_detected_as_object(plain: dict[str, Any]) -> None:
    assert read(text([plain])) == (Format.OBJECT, plain)


def test_format_option_resolves_ambiguous_file() -> None:
    pairs = '[{"key": "a", "value": "dGV4dA=="}]'
    assert read(pairs, known=Format.CONSUL)[1] == {"a": "text"}
    assert read(pairs, known=Format.LIST)[1] == {"a": "dGV4dA=="}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (" \n", "The input is empty"),
        ("a=1", "line 1: invalid JSON at 'a=1' .expecting value"),
        ("\n5", "line 2: .*object or array"),
        ('{\n"a": 1,\n}', "line 3: .* an extra comma"),
        ('{\n// why\n"a": 1}', "line 2: .*comments aren't allowed"),
        ('{"a": 1,\n"b": NaN}', "line 2: NaN isn't valid"),
        ('{"a": 1}\n{"b": 1}', "line 2: .*after the end"),
        ('{"a": 1,\n"": 1}', "line 2: .*1 to 512 bytes"),
        ('{"\\ud800": 1}', "line 1: .*bytes of valid UTF-8"),
        ('{"a": "\\ud800"}', r"line 1: .*not valid JSON.* \(key 'a'\)"),
        pytest.param(json.dumps({"a": "x" * 131_071}), "larger than 131072", id="large"),
        pytest.param('{"a":' + "[" * 33 + "]" * 33 + "}", "deeper than 32", id="deep"),
        pytest.param('{"a":' + "[" * 10**6, "nested too deep", id="deeper"),
        pytest.param('{"a":' + "1" * 5_000 + "}", "out of range", id="digits"),
        (text(LISTED) + '{"key": "c"\n{}', "line 4: .*begins at line 3"),
        (text(LISTED) + '{"key": "c", "value": 1, "ttl": 5}', "line 3: .*`ttl` isn't a field"),
        (text(LISTED) + '{"key": "c", "value": 1, "expiresAt": "x"}', "line 3: .*`expiresAt`"),
        (text([*LISTED, {"entries": 2}]), "line 3: .*first line is missing"),
        (text([FIRST, {"key": "a", "value": 1}]), "line 2: .*`version` must be"),
        ('[{"key":"a","flags":0,"value":"/w=="}]', r"line 1: .*binary.* \(key 'a'\)"),
        ('[{"key":"a","flags":0,"value":"a b"}]', "line 1: .*not Base64"),
        ('[{"key": "a", "value": "dGV4dA=="}]', "--format list .* or --format consul"),
        ('{"key": "a", "value": "dGV4dA=="}\n' * 2, "--format list .* or --format consul"),
        ('[{"key":"a/","value":null},{"key":"b","value":"eA=="}]', "list .* or --format consul"),
        ('{"key": "a", "value": 1}', "one entry or an object of several keys"),
        ('{"success":false,"message":"Unauthorized"}', r"error response .*\('Unauthorized'\)"),
        ('{"success":true,"data":5}', "`data` must be an object"),
        ('{"header": {}, "kvs": []}', "etcdctl"),
        ('{"header":{"cluster_id":1,"member_id":2,"revision":1,"raft_term":2}}', "etcdctl"),
        (text([FIRST, LISTED[0] | {"expires_at": 5}]), "line 2: .*did you mean `expiresAt`"),
        ('{"success":true,"state":{"data":{"a":{"value":1,"ttl":5}}}}', "mean `expiresAt`"),
        ('{\n"a": "ä"}'.encode("cp1252"), "encoding isn't valid UTF-8, or the file is damaged"),
        ('{"a": 1}'.encode("utf-16")[:-1], "encoding isn't valid UTF-16"),
        pytest.param(gzip.compress(b"{}"), "without compression", id="gzip"),
    ],
)
def test_invalid_file_error_includes_line_and_cause(given: bytes | str, expected: str) -> None:
    with pytest.raises(ArchiveFault, match=expected):
        read(given)


UNSUPPORTED = {
    "yaml": "flags:\n  sale: true\n",
    "yaml document": "---\nsale: true\n",
    "toml": "[flags]\nsale = true\n",
    "toml array": '[[servers]]\nname = "a"\n',
    "csv": "key,value\nsale,true\n",
    "quoted csv": '"key","value"\n"sale","true"\n',
    "dotenv": "# Flags\nSALE=true\n",
    "etcd v2": '{"action":"get","node":{"dir":true,"nodes":[{"key":"/sale","value":"true"}]}}',
    "etcd v2 error": '{"errorCode":100,"message":"Key not found","cause":"/a","index":7}',
}


@pytest.mark.parametrize("kind", UNSUPPORTED)
def test_unsupported_file_is_refused_with_list_of_accepted_formats(kind: str) -> None:
    with pytest.raises(ArchiveFault) as refusal:
        read(UNSUPPORTED[kind])
    assert all(f"({accepted})" in str(refusal.value) for accepted in Format)


def test_syntax_error_after_first_entry_does_not_list_formats() -> None:
    with pytest.raises(ArchiveFault, match=r"line 2: .*at 'oops}' .expecting value.$"):
        read('{"a": 1,\n"b": oops}')


def test_json_object_with_keys_named_action_and_node_is_read_as_plain_object() -> None:
    values = {"action": "get", "node": "alpha"}
    assert read(json.dumps(values)) == (Format.OBJECT, values)


@pytest.fixture
def short_sight(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_scanner, "MAX_TEXT_SIZE", 200)
    monkeypatch.setattr("gossip.transfer.files._CHUNK_LENGTH", 50)


@pytest.mark.usefixtures("short_sight")
def test_values_and_line_numbers_are_correct_across_buffer_refills() -> None:
    many = {f"key/{number}": number * 1_001 for number in range(500)}
    saved = text([{"success": True, "data": many}], indent=1, sort_keys=True)
    assert read(saved) == (Format.DATA, many)
    line = saved.count("\n", 0, saved.index('"key/77"')) + 1
    with pytest.raises(ArchiveFault, match=f"line {line}: "):
        read(saved.replace('"key/77"', "key/77"))


@pytest.mark.usefixtures("short_sight")
def test_value_longer_than_buffer_is_rejected() -> None:
    with pytest.raises(ArchiveFault, match=r"line 2: .*more than 200 characters"):
        read('{"a": 1,\n"b": "%s"}' % ("x" * 500))


@pytest.mark.slow
@pytest.mark.usefixtures("short_sight")
def test_large_single_line_file_is_read_with_bounded_memory() -> None:
    def parts() -> Iterator[str]:
        yield '{"success":true,"data":{"first":0'
        yield from (f',"{number}":"{"x" * 100}"' for number in range(5_000))
        yield "}}"

    tracemalloc.start()
    try:
        assert sum(1 for _ in Reader(parts(), Limits(), 1)) == 5_001
        assert tracemalloc.get_traced_memory()[1] < 100_000
    finally:
        tracemalloc.stop()


DUMPED_ROWS = [{"model": "auth.group", "pk": pk, "fields": {"name": "a"}} for pk in (1, 2)]


@pytest.mark.parametrize("given", [json.dumps(DUMPED_ROWS), '["a", "b"]'])
def test_dumpdata_output_or_other_array_is_rejected_with_list_of_formats(given):
    with pytest.raises(
        ArchiveFault, match=r"^Error on line 1: .*must be JSON in one of these formats"
    ):
        read(given)


def test_missing_key_in_later_entry_is_reported_without_list_of_formats():
    with pytest.raises(ArchiveFault, match=r"^Error on line 3: .*`key`") as raised:
        read(text([*LISTED, {"value": 1}]))
    assert "formats" not in str(raised.value)


def test_consul_entry_with_two_values_is_refused() -> None:
    given = '[{"key":"a","flags":0,"value":"MQ==","value":"Mg=="}]'
    with pytest.raises(ArchiveFault, match="'value' twice"):
        list(Reader([given], Limits(), 1))
