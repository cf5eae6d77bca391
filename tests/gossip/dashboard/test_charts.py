from math import comb

import msgspec

from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.peering.overlay import TOPOLOGY_MAX_LINKS
from gossip.core.stats import MemberView
from gossip.dashboard.charts import picture

ME = PeerRecord(node_id="me")


def member(node_id: str, *neighbours: str, status: str = "active") -> MemberView:
    return MemberView(
        record=PeerRecord(node_id=node_id),
        status=status,
        heartbeat_count=0,
        linked="me" in neighbours,
        neighbours=neighbours,
    )


def test_diagram_marks_missing_connection_between_members() -> None:
    drawn = picture(ME, [member("a", "me"), member("b", "me")])
    assert drawn is not None
    assert (len(drawn.dots), drawn.gaps) == (3, ["a and b"])
    assert [line.missing for line in drawn.lines].count(True) == 1


def test_diagram_shows_no_missing_connections_for_dead_or_legacy_members() -> None:
    """Lost members and legacy (TypeScript) nodes don't report their connections."""
    legacy = msgspec.structs.replace(member("c"), linked=True)
    drawn = picture(ME, [member("a", "me"), member("b", status="lost"), legacy])
    assert drawn is not None
    assert (len(drawn.lines), drawn.gaps) == (2, [])


def test_diagram_shows_suspected_member_as_dot_and_omits_lines_to_that_member() -> None:
    silent = member("c", "me", "a", status="suspected")
    drawn = picture(ME, [member("a", "me", "b", "c"), member("b", "me", "a"), silent])
    assert drawn is not None
    assert (len(drawn.dots), len(drawn.lines), drawn.gaps) == (4, 3, [])


def test_largest_diagram_is_of_full_mesh_and_marks_missing_connections() -> None:
    others = TOPOLOGY_MAX_LINKS - 1
    assert others <= Limits().full_mesh
    drawn = picture(ME, [member(f"{number}", "me") for number in range(others)])
    assert drawn is not None
    assert (len(drawn.gaps), drawn.labelled) == (comb(others, 2), False)


def test_diagram_is_omitted_for_single_node_and_very_large_cluster() -> None:
    assert picture(ME, []) is None
    assert picture(ME, [member("a", status="inactive")]) is None
    assert picture(ME, [member(f"{number}") for number in range(50)]) is None
