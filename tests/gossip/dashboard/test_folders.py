"""The status page's listing of keys, grouped into folders."""

import random

import pytest
from django.http import QueryDict

from gossip.core.replica.entries import Entry
from gossip.dashboard import folders, queries
from gossip.dashboard.queries import ROWS, PageParams
from gossip.runtime.interfaces import STEP
from tests.support.fakes.counting_node import CountingNode
from tests.support.fakes.fake_node import NOW, FakeNode


async def all_pages(query: PageParams) -> list[str]:
    """Follow the links to the next page, and return the names on all pages."""
    page = await folders.page(query, NOW)
    names = [*(link.text for link in page.folders), *(row.key for row in page.rows)]
    assert len(names) <= ROWS
    if not page.next_after:
        return names
    return names + await all_pages(queries.parse(QueryDict(query.link(after=page.next_after)[1:])))


@pytest.mark.parametrize("flat", [False, True])
@pytest.mark.parametrize("prefix", ["", "a", "a/", "/", "a//"])
async def test_pagination_lists_each_folder_and_key_exactly_once(
    fake: FakeNode, prefix: str, flat: bool
) -> None:
    rng = random.Random(1)
    keys = sorted({"".join(rng.choices("aa//.0é😀", k=rng.randint(1, 5))) for _ in range(1_500)})
    live = keys[::2]
    fake.hold(*(Entry(key, 1, b"1") for key in live))
    fake.hold(*(Entry(key, 1, None) for key in keys[1::4]))
    fake.hold(*(Entry(key, 1, b"1", NOW - 1) for key in keys[3::4]))
    expected = set()
    for key in (key for key in live if key.startswith(prefix)):
        name, slash, _ = key[len(prefix) :].partition("/")
        expected.add(prefix + name + slash if slash and not flat else key)
    assert sorted(await all_pages(PageParams("keys", prefix, flat=flat))) == sorted(expected)


@pytest.mark.parametrize("name", ["k", "\U0010ffff\U0010ffff"])
async def test_listing_skips_large_folder_even_if_reader_does_not(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    fake.hold(*(Entry(f"{it}/{name}{n}", 1, b"1") for it in "ab" for n in range(10 * STEP)))
    fake.hold(Entry("c", 1, b"1"))
    read = CountingNode(fake, monkeypatch)
    assert await all_pages(PageParams("keys")) == ["a/", "b/", "c"]
    assert read.count == 2 * STEP + 1


async def test_page_does_not_read_tombstones(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake.hold(*(Entry(f"a/{n}", 1, None) for n in range(10 * STEP)), Entry("a/z", 1, b"1"))
    read = CountingNode(fake, monkeypatch)
    assert await all_pages(PageParams("keys", "a/")) == ["a/z"]
    assert read.count == 1


@pytest.mark.slow
async def test_scan_stops_after_too_many_expired_keys_and_resumes_on_next_page(
    fake: FakeNode,
) -> None:
    fake.hold(*(Entry(f"a/{n}", 1, b"1", NOW - 1) for n in range(folders.MAX_SCANNED + 1)))
    fake.hold(Entry("a/z", 1, b"1"))
    first = await folders.page(PageParams("keys"), NOW)
    assert (first.folders, first.cut_short) == ((), True)
    assert await all_pages(PageParams("keys")) == ["a/"]


async def test_folder_links_and_breadcrumbs_work_with_special_characters(fake: FakeNode) -> None:
    fake.hold(Entry("\n\\u0041&#/b/k", 1, b"1"))
    query = PageParams("keys")
    for _ in range(2):
        (folder,) = (await folders.page(query, NOW)).folders
        query = queries.parse(QueryDict(folder.href[1:]))
    assert len((await folders.page(query, NOW)).rows) == 1
    root, parent, here = folders.breadcrumbs(query)
    assert (root.href, here.href) == ("?view=keys", query.link())
    assert await all_pages(queries.parse(QueryDict(parent.href[1:]))) == [folder.text]
