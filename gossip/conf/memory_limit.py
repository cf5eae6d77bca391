"""How much memory this process may use: that of the machine, or what its control groups allow.

Containers and systemd's `MemoryMax=` both set the limit of a control group (cgroups(7)).
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_WHOLE_FILE: Final = re.compile(r"\A(\d+)$")
"""A file that holds a limit. Without a limit it says `max`, or a huge number in version 1."""
_INHERITED: Final = re.compile(r"^hierarchical_memory_limit (\d+)$", re.MULTILINE)


def memory_limit(root: Path = Path("/")) -> int | None:
    """Return the lowest limit in bytes; None if the system reports none.

    `root` is the directory that holds `proc` and `sys`.
    """
    return min((*_physical(), *_of_groups(root)), default=None)


def _physical() -> Iterator[int]:
    try:
        pages = os.sysconf("SC_PHYS_PAGES")
    except (ValueError, OSError):
        return
    if pages > 0:
        yield pages * os.sysconf("SC_PAGE_SIZE")


def _of_groups(root: Path) -> Iterator[int]:
    mounts = root / "sys/fs/cgroup"
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, group = line.split(":", 2)
        if not controllers:
            for directory in _upwards(mounts, group):
                yield from _numbers(directory / "memory.max", _WHOLE_FILE)
        elif "memory" in controllers.split(","):
            for directory in _upwards(mounts / "memory", group):
                yield from _numbers(directory / "memory.limit_in_bytes", _WHOLE_FILE)
                # Version 1 also reports the limits of parents that a container cannot see.
                yield from _numbers(directory / "memory.stat", _INHERITED)


def _upwards(mount: Path, group: str) -> list[Path]:
    """Return the directories of a group and of its parents, whose limits bind it too.

    Some may not exist: a container may see its own group at the mount point, under the host's name.
    """
    path = Path(group.lstrip("/"))
    return [mount / each for each in (path, *path.parents)]


def _numbers(file: Path, pattern: re.Pattern[str]) -> Iterator[int]:
    return map(int, pattern.findall(_read(file)))


def _read(file: Path) -> str:
    """Return the text of a file; nothing if this system has no such file, or hides it."""
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
