"""Tests nodes whose data may be incomplete.

Such a node must not claim that a key doesn't exist just because it hasn't received the key, and its
export must not overwrite an existing file.
"""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipnode.client import AsyncClient, Client, Unavailable
from tests.integration.storage_faults import SMALL, damage
from tests.support.clients.cli_process import Script
from tests.support.network.closed_port import CLOSED
from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.nodes.prefilled_database import fill
from tests.support.nodes.shared_node import url
from tests.support.sites.python_process import shell
from tests.support.waiting import eventually

LARGE = {f"large/{number}": "v" * 10_000 for number in range(40)}
"""Far more than fits into a `SMALL` quota."""


def mark(node: NodeProcess) -> str | None:
    return node.client.get("/gossip/peers").headers.get("Gossip-Stale")


def command(node: NodeProcess, directory: Path) -> Script:
    return Script(url(node), directory, GOSSIP_DATA_DIR=str(node.data_dir))


def check_copies(node: NodeProcess, directory: Path, key: str, *, by_url: bool) -> None:
    """Check that exports and backups of the node report failure.

    An export must leave an existing file unchanged, but still save the node's data, including
    `key`, to a new file.
    """
    script = Script("", directory, GOSSIP_DATA_DIR=str(node.data_dir))
    options, code = (("--url", url(node)), 5) if by_url else ((), 1)
    old, new = directory / "old.jsonl", directory / f"new-{code}.jsonl"
    old.write_text("last night")
    refused = script("export", old.name, *options)
    assert (refused.code, old.read_text()) == (code, "last night")
    assert "choose a new file name" in refused.errors
    saved = script("export", new.name, *options)
    assert saved.code == code
    assert "may be missing" in saved.errors
    assert f'{{"key":"{key}"' in new.read_text()
    assert new.read_text().splitlines()[-1].startswith('{"entries":')
    if by_url:
        assert node.client.get("/gossip/export").status == 503
    else:
        assert script("backup", "copy").code == 1
        assert (directory / "copy" / "gossip.sqlite3").exists()


def check_no_absence(node: NodeProcess, directory: Path) -> None:
    """Check that the node accepts writes and serves its own keys, but fails for missing keys."""
    script = command(node, directory)
    assert script("set", "held", "here").code == 0
    assert script("get", "held").output == "here\n"
    for words in ("get", "other"), ("delete", "other"), ("list",), ("delete", "--prefix", "h"):
        assert script(*words).code == 5, words
    with shell(node) as site_shell:
        eventually(lambda: site_shell("connect(), value('held')") == [True, "here"])
        site_shell("from gossip.cache import GossipCache\ncache = GossipCache('', {})\nNone")
        for call in (
            "services.get('other')",
            "services.get_many(['held', 'other'])",
            "list(services.entries(limit=1))",
            "services.delete('other')",
            "services.delete_prefix('h')",
            "cache.get('other', 'default')",
            "cache.touch('other')",
        ) * 2:
            assert "has not caught up" in str(site_shell(call)), call
    for path in "data/other", "data?prefix=", "data?limit=1", "data?after=a":
        refused = node.client.get(f"/gossip/{path}")
        assert (refused.status, refused.headers["Gossip-Stale"]) == (503, mark(node)), path
    assert node.client.get("/gossip/data").json["data"]["held"] == "here"
    assert "held" in node.client.get("/gossip/state").json["state"]["data"]
    assert not node.client.is_ready()


@pytest.fixture
def provisional(tmp_path: Path) -> Iterator[NodeProcess]:
    settings = {
        "GOSSIP_BOOTSTRAP_PEERS": f"ws://127.0.0.1:{CLOSED}/ws",
        "GOSSIP_FOUND_AFTER": "never",
    }
    node = NodeProcess(free_port(), tmp_path / "provisional", settings=settings)
    with started(node):
        with Client(url(node), retries=12) as client:
            eventually(lambda: client.health().reasons[0].startswith("provisional"))
        yield node


def test_node_that_has_never_synced_does_not_claim_that_keys_do_not_exist(
    provisional: NodeProcess, tmp_path: Path
) -> None:
    check_no_absence(provisional, tmp_path)


def test_node_that_has_never_synced_names_awaited_peer_instead_of_finding_no_member(
    provisional: NodeProcess, tmp_path: Path
) -> None:
    for path in "peers?tag=shop", "peers?status=active", "peers?format=prometheus", "data/other":
        refused = provisional.client.get(f"/gossip/{path}")
        assert refused.status == 503, path
        assert f"waiting for ws://127.0.0.1:{CLOSED}/ws" in refused.json["message"]
        assert "first node needs no GOSSIP_BOOTSTRAP_PEERS" in refused.json["message"]
    assert b"is waiting for" in provisional.client.get("/v1/health/service/shop").body
    for path in "/gossip/peers", "/gossip/peers?status=all", "/p2p/peers":
        assert provisional.client.get(path).status == 200, path
    script = command(provisional, tmp_path)
    assert script("members", "--tag", "shop").code == 5
    removal = script("tag", "shop", "--delete")
    assert (removal.code, removal.errors) == (0, "gossipnode: This node had no tag 'shop'.\n")
    with shell(provisional) as site_shell:
        eventually(lambda: site_shell("connect(), services.members()") == [True, []])
        assert "is waiting for" in str(site_shell("services.members(tag='shop')"))


def test_node_that_has_never_synced_reports_its_own_delete(provisional: NodeProcess) -> None:
    provisional.client.set("held", 1)
    assert provisional.client.delete("held").status == 200
    assert provisional.client.read("held").status == 404


def test_export_and_backup_report_failure_on_node_that_has_never_synced(
    provisional: NodeProcess, tmp_path: Path
) -> None:
    provisional.client.set("held", 1)
    check_copies(provisional, tmp_path, "held", by_url=True)
    provisional.stop()
    check_copies(provisional, tmp_path, "held", by_url=False)


def test_export_and_backup_of_damaged_node_report_failure(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node") as node:
        node.client.set("held", 1)
        damage(node, "broken")
        check_copies(node, tmp_path, "held", by_url=True)
        check_copies(node, tmp_path, "held", by_url=False)


def test_client_prefers_partitioned_node_with_data_to_node_that_has_never_synced(
    provisional: NodeProcess, tmp_path: Path
) -> None:
    with NodeProcess(free_port(), tmp_path / "last") as last:
        settings = {"GOSSIP_BOOTSTRAP_PEERS": last.url}
        with NodeProcess(free_port(), tmp_path / "lost", settings=settings) as lost:
            last.client.set("k", 1)
            lost.kill()
        eventually(lambda: mark(last) == "minority")
        urls = f"{url(provisional)},{url(last)}"
        script, file = Script(urls, tmp_path), tmp_path / "old.jsonl"
        assert (script("get", "k").output, script("list").output) == ("1\n", "k\t1\n")
        file.write_text("last night")
        assert script("export", file.name, "--url", urls).code == 0
        assert '{"key":"k"' in file.read_text()
        assert command(last, tmp_path)("backup", "copy").code == 0


def test_node_too_full_to_replicate_all_keys_allows_list_and_delete_but_export_fails(
    tmp_path: Path,
) -> None:
    async def read_missing() -> object:
        async with AsyncClient(url(small)) as client:
            return await client.get("other")

    with NodeProcess(free_port(), tmp_path / "large") as large:
        settings = SMALL | {"GOSSIP_BOOTSTRAP_PEERS": large.url}
        with NodeProcess(free_port(), tmp_path / "small", settings=settings) as small:
            small.client.set("held", 1)
            small.client.set("unwanted", 1)
            for key, value in LARGE.items():
                large.client.set(key, value)
            eventually(lambda: mark(small) == "behind")
            script = command(small, tmp_path)
            assert small.client.is_ready()
            assert script("get", "other").code == 5
            with pytest.raises(Unavailable, match="GOSSIP_MAX_STATE_BYTES"):
                asyncio.run(read_missing())
            assert script("list", "held").output == "held\t1\n"
            assert "deleted 1 key" in script("delete", "--prefix", "unwanted").errors
            with shell(small) as site_shell:
                listed = "connect(), len(list(services.entries(prefix='held')))"
                eventually(lambda: site_shell(listed) == [True, 1])
                assert "storage quota" in str(site_shell("services.get('other')"))
            check_copies(small, tmp_path, "held", by_url=True)
        with shell(small) as site_shell:
            assert "storage quota" in str(site_shell("services.get('other')"))
        check_copies(small, tmp_path, "held", by_url=False)


def test_web_process_deletes_key_that_did_not_fit_into_quota_of_separate_worker(tmp_path):
    with NodeProcess(free_port(), tmp_path / "large") as large:
        settings = SMALL | {"GOSSIP_BOOTSTRAP_PEERS": large.url}
        with ScaledNode(tmp_path / "small", web=1, workers=1, settings=settings) as small:
            [web] = small.web
            for key, value in LARGE.items():
                large.client.set(key, value)
            eventually(lambda: mark(web) == "behind")
            key = min(LARGE.keys() - web.client.data().keys())
            assert "storage quota" in web.client.get(f"/gossip/data/{key}").json["message"]
            assert web.client.delete(key).status == 200
            eventually(lambda: key not in large.client.data())


@pytest.mark.full
def test_reading_missing_key_raises_unavailable_while_initial_sync_is_stalled(
    tmp_path: Path,
) -> None:
    async def read_missing() -> None:
        async with AsyncClient(url(small)) as client:
            await client.get("other")

    large = NodeProcess(free_port(), tmp_path / "large")
    fill(large, LARGE)
    settings = SMALL | {"GOSSIP_BOOTSTRAP_PEERS": large.url}
    small = NodeProcess(free_port(), tmp_path / "small", settings=settings)
    with large, Client(url(small), retries=12) as client:
        large.pause()
        with started(small):
            # Create the key before the sync fills the quota. `check_no_absence` then only replaces
            # the value, which needs no extra space.
            client.set("held", "here")
            large.resume()
            eventually(lambda: client.health().reasons[0].startswith("behind"))
            check_no_absence(small, tmp_path)
            with pytest.raises(Unavailable, match="behind"):
                asyncio.run(read_missing())
            check_copies(small, tmp_path, "held", by_url=True)
