import msgspec
import pytest

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.dashboard.rows import (
    PREVIEW,
    SHOWN,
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


def test_the_row_of_a_member_has_its_id_age_address_and_version() -> None:
    row = member_row(view(api_endpoint="http://a.example:1", region="eu", version="1.0.0"), NOW)
    assert row.name == "0xabababab…ababab"
    assert (row.since, row.ago) == ("2026-11-22T06:03:16.824Z", "5 s ago")
    assert row.address == row.href == "http://a.example:1"
    assert (row.region, row.software, row.data) == ("eu", "protocol 1.0.0", "")


def test_the_row_of_a_silent_member_has_its_name_and_time_of_silence() -> None:
    said = view(name="node3", software="0.2.0")
    row = member_row(msgspec.structs.replace(said, silent_since=NOW - 60_000, same_data=False), NOW)
    assert (row.name, row.ago, row.software) == ("node3", "1 min 0 s ago", "0.2.0")
    assert row.data == "differs"


def test_the_row_of_a_member_says_whether_its_link_is_encrypted() -> None:
    views = [msgspec.structs.replace(view(), encryption=kind) for kind in ("keys", "tls", "none")]
    shown = [member_row(each, NOW).link for each in (*views, view())]
    assert shown == ["encrypted", "TLS", "not encrypted", ""]


def test_the_beginning_of_a_suspicion_is_no_sign_of_life() -> None:
    suspected = msgspec.structs.replace(view(), status="suspected", silent_since=NOW)
    assert member_row(suspected, NOW).ago == "5 s ago"


@pytest.mark.parametrize("address", ["javascript:alert(1)", "ws://a/ws", "//a", "HTTP://a", ""])
def test_only_web_addresses_are_links(address: str) -> None:
    row = member_row(view(api_endpoint=address), NOW)
    assert (row.address, row.href) == (address, "")


def test_a_member_without_endpoints_has_no_address() -> None:
    assert member_row(view(), NOW).address == ""
    assert member_row(view(gossip_endpoint="ws://a/ws"), NOW).address == "ws://a/ws"


def test_the_row_of_an_entry_has_a_preview_its_value_and_a_link() -> None:
    row = entry_row(Entry("a/b ?#ä", 1, b'{"n":[1,2]}'), NOW)
    assert row.preview == '{"n":[1,2]}'
    assert row.value == '{\n  "n": [\n    1,\n    2\n  ]\n}'
    assert row.rest == ""
    assert row.href == "gossip/data/a%2Fb%20%3F%23%C3%A4"


def test_a_large_value_is_cut_with_a_note() -> None:
    fits = entry_row(Entry("k", 1, b'"%b"' % (b"x" * (SHOWN - 2))), NOW)
    assert (len(fits.value), fits.rest) == (SHOWN, "")
    larger = entry_row(Entry("k", 1, b'"%b"' % (b"x" * (SHOWN - 1))), NOW)
    assert (len(larger.value), larger.rest) == (SHOWN, "Showing the first 16,384 of 16,385 bytes.")


def test_a_cut_within_a_character_omits_the_character() -> None:
    row = entry_row(Entry("k", 1, b'"%b"' % ("€" * SHOWN).encode()), NOW)
    assert row.preview == '"' + "€" * (PREVIEW - 1) + "…"
    assert row.value == '"' + "€" * ((SHOWN - 1) // 3)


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
def test_a_duration_has_at_most_two_units(seconds: int, said: str) -> None:
    assert duration(seconds) == said


def test_times_are_shown_as_an_age_a_clock_time_and_in_iso_format() -> None:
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
def test_a_time_is_shown_in_utc_or_if_implausible_in_milliseconds(millis: int, text: str) -> None:
    assert moment(millis) == text


def test_a_size_has_the_largest_unit_that_fits() -> None:
    sizes = [size(count) for count in (1_023, 1_024, 3 * 2**19, 2**41)]
    assert sizes == ["1,023 bytes", "1.0 KiB", "1.5 MiB", "2,048.0 GiB"]
