import pytest
from django.http import QueryDict

from gossip.core.replica.entries import Entry
from gossip.dashboard import queries
from gossip.dashboard.queries import ROWS, TEXT, PageParams
from tests.support.fake_port import NOW, FakePort


def test_a_parsed_query_gives_the_same_link_again() -> None:
    given = "prefix=a%2F&after=a%2F1&member=B&status=suspected&sort=name&page=3&before=9"
    query = queries.parse(QueryDict(given))
    assert query == PageParams("a/", "a/1", "B", "suspected", "name", 3, 9)
    assert query.link(page=4) == f"?{given.replace('page=3', 'page=4')}"
    cleared = query.link(after="", status="all", sort="trouble", page=1, before=0)
    assert cleared == "?prefix=a%2F&member=B"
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
    ],
)
def test_an_invalid_parameter_counts_as_not_given(given: str) -> None:
    assert queries.parse(QueryDict(given)) == PageParams()


def test_texts_in_a_query_are_cut_to_their_bound() -> None:
    long = "x" * (queries.PREFIX + 1)
    query = queries.parse(QueryDict(f"prefix={long}&after={long}&member={long}"))
    assert (len(query.prefix), len(query.after), len(query.member)) == (queries.PREFIX, TEXT, TEXT)


async def test_members_are_selected_by_status_text_and_page(port: FakePort) -> None:
    for number in range(2 * ROWS + 1):
        status = "suspected" if number == 7 else "active"
        port.know(f"0xA{number:03}", status, api_endpoint=f"http://host-{number}.example")
    everybody = await port.members()

    def ids(query: PageParams) -> list[str]:
        return [row.node_id for row in queries.members(query, everybody, NOW).rows]

    assert ids(PageParams(status="suspected")) == ids(PageParams(member="HOST-7.")) == ["0xA007"]
    assert ids(PageParams(member="0xa00", sort="name")) == [f"0xA00{digit}" for digit in range(10)]
    first, last = (queries.members(PageParams(page=page), everybody, NOW) for page in (1, 99))
    assert (first.first, first.last, first.found, first.pages) == (1, ROWS, 51, 3)
    assert (last.first, last.last) == (51, 51)
    nobody = queries.members(PageParams(member="?"), everybody, NOW)
    assert (nobody.first, nobody.last, nobody.found) == (0, 0, 0)


async def test_members_in_trouble_come_first_unless_another_order_is_chosen(port: FakePort) -> None:
    for name, status in {"b": "active", "a": "active", "d": "lost", "c": "suspected"}.items():
        port.know(name, status, last_seen=NOW - ord(name))
    everybody = await port.members()

    def ids(sort: str) -> str:
        rows = queries.members(PageParams(sort=sort), everybody, NOW).rows
        return "".join(row.node_id for row in rows)

    assert (ids("trouble"), ids("name"), ids("seen")) == ("dcab", "abcd", "dcba")


async def test_data_is_selected_by_prefix_and_page(port: FakePort) -> None:
    port.hold(*(Entry(f"k{number:02}", 1, b"1") for number in range(ROWS + 2)))
    port.hold(Entry("k00", 2, None), Entry("a", 1, b"1"))
    first = await queries.data(PageParams(prefix="k"), 1)
    assert [row.key for row in first.rows] == [f"k{number:02}" for number in range(1, ROWS + 1)]
    assert first.next_after == "k25"
    second = await queries.data(PageParams(prefix="k", after=first.next_after), 1)
    assert [row.key for row in second.rows] == ["k26"]
    assert second.next_after == ""
