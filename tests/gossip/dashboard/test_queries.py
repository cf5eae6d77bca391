import pytest
from django.http import QueryDict

from gossip.dashboard import queries
from gossip.dashboard.queries import MAX_SEARCH_LENGTH, ROWS, PageParams
from tests.support.fakes.fake_node import NOW, FakeNode


def test_query_string_round_trips_through_parse_and_link() -> None:
    given = "view=keys&prefix=a%2F&after=a%2F1&flat=1&tag=t&member=B&status=lost&sort=name&page=3"
    query = queries.parse(QueryDict(given))
    assert query == PageParams("keys", "a/", "a/1", True, "t", "B", "lost", "name", 3)
    assert query.link(page=4) == f"?{given.replace('page=3', 'page=4')}"
    cleared = query.link(after="", flat=False, tag="", status="all", sort="trouble", page=1)
    assert cleared == "?view=keys&prefix=a%2F&member=B"
    assert PageParams().link() == "?"


@pytest.mark.parametrize(
    "given",
    [
        "",
        "status=x&sort=y",
        "before=-1",
        "page=0x1",
        "page=-1",
        "page=",
        "page=%C2%B2",
        "page=12345678",
        "x=1",
        "view=../base",
    ],
)
def test_invalid_parameter_falls_back_to_default(given: str) -> None:
    assert queries.parse(QueryDict(given)) == PageParams()


def test_overlong_parameters_are_truncated() -> None:
    long = "x" * (queries.PREFIX + 1)
    query = queries.parse(QueryDict(f"prefix={long}&after={long}&member={long}"))
    assert (len(query.prefix), len(query.after), len(query.member)) == (
        queries.PREFIX,
        MAX_SEARCH_LENGTH,
        MAX_SEARCH_LENGTH,
    )


async def test_members_are_filtered_by_status_and_search_and_paginated(fake: FakeNode) -> None:
    for number in range(2 * ROWS + 1):
        status = "suspected" if number == 7 else "active"
        fake.know(f"0xA{number:03}", status, api_endpoint=f"http://host-{number}.example")
    everybody = await fake.members()

    def ids(query: PageParams) -> list[str]:
        return [row.node_id for row in queries.members(query, everybody, NOW).rows]

    assert ids(PageParams(status="suspected")) == ids(PageParams(member="HOST-7.")) == ["0xA007"]
    assert ids(PageParams(member="0xa00", sort="name")) == [f"0xA00{digit}" for digit in range(10)]
    first, last = (queries.members(PageParams(page=page), everybody, NOW) for page in (1, 99))
    assert (first.first, first.last, first.found, first.next) == (1, ROWS, 51, "?page=2")
    assert (last.first, last.last, last.previous, last.next) == (51, 51, "?page=2", "")
    nobody = queries.members(PageParams(member="?"), everybody, NOW)
    assert (nobody.first, nobody.last, nobody.found) == (0, 0, 0)


async def test_lost_and_suspected_members_sort_first_by_default(fake: FakeNode) -> None:
    for name, status in {"b": "active", "a": "active", "d": "lost", "c": "suspected"}.items():
        fake.know(name, status, last_seen=NOW - ord(name))
    everybody = await fake.members()

    def ids(sort: str) -> str:
        rows = queries.members(PageParams(sort=sort), everybody, NOW).rows
        return "".join(row.node_id for row in rows)

    assert (ids("trouble"), ids("name"), ids("seen")) == ("dcab", "abcd", "dcba")


async def test_versions_sort_by_number_instead_of_alphabetically(fake: FakeNode) -> None:
    for name, version in {"a": "0.10.0", "b": "0.9.0", "c": "", "d": "custom²"}.items():
        fake.know(name, "active", software=version)
    rows = queries.members(PageParams(sort="software"), await fake.members(), NOW).rows
    assert [row.node_id for row in rows] == ["c", "d", "b", "a"]
