"""`SharedTags` stops merging old tables once it can't remember which tags clients have changed."""

import pytest

from gossip.core.events import TagRequested
from gossip.runtime.shared_tags import SharedTags, TagTable


@pytest.mark.parametrize(("changed", "merged"), [("ab", ["old"]), ("abc", [])])
async def test_offer_is_merged_only_until_changed_names_exceed_limit(monkeypatch, changed, merged):
    monkeypatch.setattr("gossip.runtime.shared_tags._MAX_CHANGED", 2)
    shared = SharedTags(lambda _: True)
    shared.begin(2, TagTable())
    for name in changed:
        await shared.changed(TagRequested(name, None, None))
    shared.offer(TagTable((1, 1), dict.fromkeys(["old", *changed], ("1", None))))
    assert list(shared.table.tags) == merged
