"""`SharedTags` tells its process when there are tags that must survive the process's exit."""

from gossip.core.events import TagRequested
from gossip.runtime.shared_tags import SharedTags, TagTable


async def test_on_tags_is_called_only_after_change_that_leaves_tags():
    shared, seen = SharedTags(lambda _: True), []
    shared.begin(1, TagTable(), lambda: seen.append(list(shared.table.tags)))
    await shared.changed(TagRequested("role", "web", None))
    await shared.changed(TagRequested("role", None, None))
    assert seen == [["role"]]
