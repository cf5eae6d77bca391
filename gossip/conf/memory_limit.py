"""Finds how much memory this process may use, from the machine's RAM and any cgroup limits.

Containers and systemd's `MemoryMax=` both set the limit of a control group (cgroups(7)).
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_WHOLE_FILE: Final = re.compile(r"\A(\d+)$")
"""Matches a cgroup file that contains only a limit. If there is no limit, the file contains `max`
(cgroup v2) or a huge number (v1).
"""
_INHERITED: Final = re.compile(r"^hierarchical_memory_limit (\d+)$", re.MULTILINE)


def memory_limit(root: Path = Path("/")) -> int | None:
    """Return how many bytes of memory this process may use, or None if that is unknown.

    This is the machine's RAM or the lowest cgroup limit, whichever is smaller.

    `root` is the directory that holds `proc` and `sys`.
    """
    return min((*_physical(), *_cgroup_limits(root)), default=None)


def _physical() -> Iterator[int]:
    try:
        pages = os.sysconf("SC_PHYS_PAGES")
    except ValueError, OSError:
        return
    if pages > 0:
        yield pages * os.sysconf("SC_PAGE_SIZE")


def _cgroup_limits(root: Path) -> Iterator[int]:
    mounts = root / "sys/fs/cgroup"
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, group = line.split(":", 2)
        if not controllers:
            for directory in _with_ancestors(mounts, group):
                yield from _numbers(directory / "memory.max", _WHOLE_FILE)
        elif "memory" in controllers.split(","):
            for directory in _with_ancestors(mounts / "memory", group):
                yield from _numbers(directory / "memory.limit_in_bytes", _WHOLE_FILE)
                # cgroup v1 also reports limits inherited from parents that a container can't see.
                yield from _numbers(directory / "memory.stat", _INHERITED)


def _with_ancestors(mount: Path, group: str) -> list[Path]:
    """Return the directories of a cgroup and of its ancestors, whose limits also apply to it.

    Some directories may not exist. In a container, `group` may be the path on the host, while the
    group's files are directly at the mount point.
    """
    path = Path(group.lstrip("/"))
    return [mount / each for each in (path, *path.parents)]


def _numbers(file: Path, pattern: re.Pattern[str]) -> Iterator[int]:
    return map(int, pattern.findall(_read(file)))


def _read(file: Path) -> str:
    """Return the file's text, or an empty string if the file is missing or unreadable."""
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
