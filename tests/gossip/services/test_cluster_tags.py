"""Tests of setting tags, and of finding members by tag, through `gossip.services`."""

from collections.abc import Iterator
from typing import Any

import pytest

from gossip import services
from gossip.testing import MemoryNode, memory_node


@pytest.fixture
def cluster() -> Iterator[MemoryNode]:
    with memory_node() as node:
        node.set_member("a", tags={"role": "signer", "zone": "x=1"})
        node.set_member("b", tags={"role": ""})
        for status in ("suspected", "lost", "inactive"):
            node.set_member(status, status, tags={"role": "signer"})
        yield node


def found(status: str | None = None, *, tag: str | list[str]) -> list[str]:
    return [view.record.node_id for view in services.members(status, tag=tag)]


@pytest.mark.usefixtures("cluster")
class TestTags:
    def test_a_search_finds_the_active_members_that_have_all_the_tags(self) -> None:
        assert found(tag="role") == ["a", "b"]
        assert found(tag="role=signer") == found(tag=["role", "zone=x=1"]) == ["a"]
        assert found(tag="role=") == ["b"]
        assert found(tag="role=sign") == found(tag=["role=", "zone"]) == []
        assert found("lost", tag="role") == ["lost"]
        assert found("all", tag="role=signer") == ["a", "inactive", "lost", "suspected"]
        assert services.members(tag=[]) == services.members()

    def test_tag_search_finds_local_node_until_tag_is_removed(self) -> None:
        me = services.overview().me.node_id
        services.tag("role", "signer", ttl=60)
        services.tags().clear()
        assert services.tags() == {"role": "signer"}
        assert found(tag="role=signer") == sorted(["a", me])
        assert found("lost", tag="role") == ["lost"]
        services.untag("role")
        services.untag("role")
        assert found(tag="role=signer") == ["a"]

    @pytest.mark.parametrize(
        ("name", "value", "ttl", "reason"),
        [
            ("", "x", None, "tag"),
            ("a=b", "x", None, "tag"),
            ("a\n", "x", None, "tag"),
            ("a", None, None, "tag"),
            ("a", 1, None, "tag"),
            ("a", "\ud800", None, "tag"),
            ("a", "x", 0, "ttl"),
            ("a", "x" * 1_017, None, "tags"),
        ],
        ids=range(8),
    )
    def test_a_refused_tag_changes_nothing(
        self, name: str, value: Any, ttl: float | None, reason: str
    ) -> None:
        with pytest.raises((services.EntryFault, services.WriteRefused)) as caught:
            services.tag(name, value, ttl=ttl)
        assert (getattr(caught.value, "reason", None), services.tags()) == (reason, {})

    def test_search_with_invalid_tag_name_is_rejected(self) -> None:
        with pytest.raises(services.EntryFault, match="a tag's name"):
            found(tag="role:signer")
