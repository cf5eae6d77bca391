import msgspec
import pytest

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.dashboard.rows import (
    MAX_SHOWN,
    PREVIEW_LENGTH,
    ago,
    clock,
    duration,
    entry_row,
    iso,
    member_row,
    moment,
    short_id,
    size,
)

NOW = 1_795_327_401_824


def view(**fields: object) -> MemberView:
    record = PeerRecord(node_id="0x" + "ab" * 32, last_seen=NOW - 5_000, **fields)  # type: ignore[arg-type]
    return MemberView(record=record, status="active", heartbeat_count=1234, linked=True)


def test_member_row_has_short_id_age_address_and_version() -> None:
    row = member_row(view(api_endpoint="http://a.example:1", region="eu", version="1.0.0"), NOW)
    assert row.name == "0xabababab…ababab"
    assert (row.since, row.ago) == ("2026-11-22T06:03:16.824Z", "5 s ago")
    assert row.address == row.href == "http://a.example:1"
    assert (row.region, row.software, row.data) == ("eu", "protocol 1.0.0", "")


def test_unresponsive_member_row_has_name_and_time_since_last_response() -> None:
    said = view(name="node3", software="0.2.0")
    row = member_row(msgspec.structs.replace(said, silent_since=NOW - 60_000, same_data=False), NOW)
    assert (row.name, row.ago, row.software) == ("node3", "1 min 0 s ago", "0.2.0")
    assert row.data == "differs"


def test_member_row_shows_connection_encryption() -> None:
    views = [msgspec.structs.replace(view(), encryption=kind) for kind in ("keys", "tls", "none")]
    shown = [member_row(each, NOW).link for each in (*views, view())]
    assert shown == ["encrypted", "TLS", "not encrypted", ""]


def test_suspected_member_row_shows_last_seen_time_instead_of_suspicion_time() -> None:
    suspected = msgspec.structs.replace(view(), status="suspected", silent_since=NOW)
    assert member_row(suspected, NOW).ago == "5 s ago"


@pytest.mark.parametrize("address", ["javascript:alert(1)", "ws://a/ws", "//a", "HTTP://a", ""])
def test_member_address_is_not_linked_unless_http_url(address: str) -> None:
    row = member_row(view(api_endpoint=address), NOW)
    assert (row.address, row.href) == (address, "")


def test_member_address_falls_back_to_gossip_url_or_empty_string() -> None:
    assert member_row(view(), NOW).address == ""
    assert member_row(view(gossip_endpoint="ws://a/ws"), NOW).address == "ws://a/ws"


def test_entry_row_has_preview_indented_value_and_link() -> None:
    row = entry_row(Entry("a/b ?#ä", 1, b'{"n":[1,2]}'), NOW)
    assert row.preview == '{"n":[1,2]}'
    assert row.value == '{\n  "n": [\n    1,\n    2\n  ]\n}'
    assert row.rest == ""
    assert row.href == "gossip/data/a%2Fb%20%3F%23%C3%A4"


def test_large_value_is_truncated_with_note() -> None:
    fits = entry_row(Entry("k", 1, b'"%b"' % (b"x" * (MAX_SHOWN - 2))), NOW)
    assert (len(fits.value), fits.rest) == (MAX_SHOWN, "")
    larger = entry_row(Entry("k", 1, b'"%b"' % (b"x" * (MAX_SHOWN - 1))), NOW)
    assert (len(larger.value), larger.rest) == (
        MAX_SHOWN,
        "Showing the first 16,384 of 16,385 bytes.",
    )


def test_truncation_drops_partial_multibyte_character() -> None:
    row = entry_row(Entry("k", 1, b'"%b"' % ("€" * MAX_SHOWN).encode()), NOW)
    assert row.preview == '"' + "€" * (PREVIEW_LENGTH - 1) + "…"
    assert row.value == '"' + "€" * ((MAX_SHOWN - 1) // 3)


@pytest.mark.parametrize(
    ("node_id", "shown"),
    [("a", "a"), ("x" * 20, "x" * 20), ("x" * 21, "xxxxxxxxxx…xxxxxx")],
)
def test_long_ids_are_shortened_in_the_middle(node_id: str, shown: str) -> None:
    assert short_id(node_id) == shown


@pytest.mark.parametrize(
    ("seconds", "said"),
    [(0, "0 s"), (59, "59 s"), (60, "1 min 0 s"), (3_599, "59 min 59 s"), (3_600, "1 h 0 min"),
     (86_399, "23 h 59 min"), (86_400, "1 d 0 h"), (100 * 86_400, "100 d 0 h")],
)  # fmt: skip
def test_duration_is_formatted_with_at_most_two_units(seconds: int, said: str) -> None:
    assert duration(seconds) == said


def test_times_are_formatted_as_age_time_of_day_and_iso_8601() -> None:
    assert ago(-5_000) == ago(1_999) == "just now"
    assert ago(2_000) == "2 s ago"
    assert clock(NOW) == "06:03:21 UTC"
    assert iso(0) == iso(-1) == "1970-01-01T00:00:00.000Z"


@pytest.mark.parametrize(
    ("millis", "text"),
    [
        (1_795_327_401_824, "2026-11-22 06:03:21 UTC"),
        (253_402_300_799_000, "9999-12-31 23:59:59 UTC"),
        (253_402_300_799_001, "253402300799001 ms"),
        (2**53 - 1, "9007199254740991 ms"),
        (0, "0 ms"),
    ],
)
def test_timestamp_is_formatted_in_utc_or_as_milliseconds_if_out_of_range(
    millis: int, text: str
) -> None:
    assert moment(millis) == text


def test_byte_size_is_formatted_with_largest_suitable_unit() -> None:
    sizes = [size(count) for count in (1_023, 1_024, 3 * 2**19, 2**41)]
    assert sizes == ["1,023 bytes", "1.0 KiB", "1.5 MiB", "2,048.0 GiB"]


def test_times_are_shown_in_utc_if_project_has_no_time_zone(settings):
    settings.TIME_ZONE = None
    assert moment(NOW) == "2026-11-22 06:03:21 UTC"
