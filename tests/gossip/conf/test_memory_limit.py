"""Tests for `gossip.conf.memory_limit`, using fake cgroup files from various kinds of system."""

import os
from pathlib import Path

import pytest

from gossip.conf.memory_limit import memory_limit

MACHINE = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
UNLIMITED = "9223372036854771712"
SERVICE = "system.slice/gossipnode.service"

SYSTEMS: dict[str, tuple[str, dict[str, str], int]] = {
    "a container": ("0::/", {"memory.max": "5000"}, 5000),
    "a container without a limit": ("0::/", {"memory.max": "max"}, MACHINE),
    "a limit above the machine": ("0::/", {"memory.max": str(2 * MACHINE)}, MACHINE),
    "a service with MemoryMax": (
        f"0::/{SERVICE}",
        {f"{SERVICE}/memory.max": "5000", "system.slice/memory.max": "max"},
        5000,
    ),
    "a service in a smaller slice": (
        f"0::/{SERVICE}",
        {f"{SERVICE}/memory.max": "5000", "system.slice/memory.max": "4000"},
        4000,
    ),
    "a limit of another service": (
        f"0::/{SERVICE}",
        {"system.slice/other.service/memory.max": "5000"},
        MACHINE,
    ),
    "a colon in the name": ("0::/pod:cri:1", {"pod:cri:1/memory.max": "5000"}, 5000),
    "version 1 beside version 2": (
        f"4:memory:/{SERVICE}\n1:cpu,cpuacct:/\n0::/{SERVICE}",
        {f"memory/{SERVICE}/memory.limit_in_bytes": "5000"},
        5000,
    ),
    "version 1 without a limit": (
        "4:memory:/",
        {"memory/memory.limit_in_bytes": UNLIMITED},
        MACHINE,
    ),
    "version 1 in a container": (
        "4:memory:/docker/abc",
        {"memory/memory.limit_in_bytes": "5000"},
        5000,
    ),
    "version 1 below a hidden parent": (
        "4:memory:/kubepods/pod/abc",
        {
            "memory/memory.limit_in_bytes": UNLIMITED,
            "memory/memory.stat": "rss 7\nhierarchical_memory_limit 5000\ntotal_rss 7",
        },
        5000,
    ),
}


@pytest.mark.parametrize("system", SYSTEMS)
def test_memory_limit_is_lowest_of_physical_memory_and_cgroup_limits(
    system: str, tmp_path: Path
) -> None:
    groups, limits, expected = SYSTEMS[system]
    files = {f"sys/fs/cgroup/{name}": text for name, text in limits.items()}
    for name, text in (files | {"proc/self/cgroup": groups}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert memory_limit(tmp_path) == expected


def test_memory_limit_is_physical_memory_without_cgroups(tmp_path: Path) -> None:
    assert memory_limit(tmp_path) == MACHINE


def test_memory_limit_is_none_if_system_reports_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sysconf", lambda _name: -1)
    assert memory_limit(tmp_path) is None
