"""Change counters in shared memory, which invalidate the read caches of other processes.

Theory of operation. The engine increments a key's counter before it reports the key's change. So
an entry that was read after its counter is current while the counter stays, provided that no other
engine has begun. Two checks exclude that, and neither depends on a thread of the reader:

    the engine holds a POSIX lock on the memory    it ends with the engine, before the lock of the
                                                   data directory does, and no fork inherits it
    the memory says until when the lease lasts     with Redis, a frozen engine is replaced too

Only Linux has this. The memory is no file in the data directory, whose disk may be full or frozen.
"""

import fcntl
import mmap
import os
import secrets
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import monotonic_ns
from typing import Final, Self
from weakref import finalize
from zlib import crc32

import msgspec

SLOTS: Final = 8_192
"""Counters for keys. Keys that share one are read again when either changes."""
_ALL: Final = SLOTS
"""The index of a counter that counts for every key."""
_UNTIL: Final = SLOTS + 1
"""The index of the field that says until when no other engine can begin, in monotonic
nanoseconds."""
_BYTES: Final = 8 * (SLOTS + 2)
_MAX_LEASE: Final = 3_600.0
"""The longest lease that we write, in seconds, even if the real one has no end. Every call of a
reader renews it."""
_MFD_CLOEXEC: Final = 1
_WRITE_LOCK: Final = struct.pack("h", fcntl.F_WRLCK)
_WHOLE_FILE: Final = _WRITE_LOCK.ljust(64, b"\0")
"""A `struct flock` of Linux, which begins with the type of the lock on every processor."""


class Location(msgspec.Struct, frozen=True, array_like=True):
    """Where other processes of this machine find the counters."""

    pid: int
    descriptor: int
    name: str
    now: int
    """Monotonic nanoseconds, by which a reader checks that it has the same clock."""


def _slot(key: str) -> int:
    return crc32(key.encode(errors="replace")) % SLOTS


def _memory_file(name: str) -> int:
    """Return the descriptor of a new file in memory. Raises `OSError`."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    # A Python that was built for an old C library lacks the function, as conda's does.
    try:
        import ctypes

        descriptor: int = ctypes.CDLL(None).memfd_create(name.encode(), _MFD_CLOEXEC)
    except (ImportError, AttributeError) as error:
        raise OSError("this system has no memfd_create") from error
    if descriptor < 0:
        raise OSError("memfd_create failed")
    return descriptor


class ChangeCounters:
    """The engine's side. It costs nothing until another process asks for the `location`."""

    def __init__(self) -> None:
        self.shared = False
        """Whether anybody may read the counters. If not, changes need not be reported."""
        self._name = f"gossip-{secrets.token_hex(16)}"
        self._descriptor = -1
        self._numbers = memoryview(b"")
        self._closed = False

    def location(self) -> Location | None:
        """Share the counters, and return where they are; None if this system cannot share them."""
        if not (self.shared or self._closed):
            try:
                self._descriptor = _memory_file(self._name)
                # Written, and not only truncated: a page that is refused later would be a SIGBUS.
                os.write(self._descriptor, bytes(_BYTES))
                self._numbers = memoryview(mmap.mmap(self._descriptor, _BYTES)).cast("Q")
                os.lseek(self._descriptor, 0, os.SEEK_SET)
                os.lockf(self._descriptor, os.F_TLOCK, 0)
                self.shared = True
            except (OSError, ValueError):
                self.close()
        if not self.shared:
            return None
        return Location(os.getpid(), self._descriptor, self._name, monotonic_ns())

    def touch(self, key: str | None = None) -> None:
        """Report that the response for this key has changed, or that for any key (None)."""
        if self.shared:
            self._numbers[_ALL if key is None else _slot(key)] += 1

    def extend(self, seconds_left: Callable[[], float]) -> None:
        """Report for how long no other engine can begin, unless this one ends."""
        if self.shared:
            # The clock first: this process may be frozen between the two.
            now = monotonic_ns()
            self._numbers[_UNTIL] = now + int(max(0.0, min(seconds_left(), _MAX_LEASE)) * 1e9)

    def close(self) -> None:
        """Invalidate all that readers have cached, permanently."""
        self.shared, self._closed, self._numbers = False, True, memoryview(b"")
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


class CounterReader:
    """The reading side, in another process. Any of its threads may use it."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # No `close`: another thread may be in the middle of a read.
        finalize(self, os.close, descriptor)
        self._numbers = memoryview(mmap.mmap(descriptor, _BYTES, prot=mmap.PROT_READ)).cast("Q")

    @classmethod
    def open(cls, location: Location, requested_at: int) -> Self | None:
        """Return None if the engine is on another machine, in another container or another user's.

        `requested_at`: the monotonic nanoseconds before this location was requested.
        """
        # A process does not see its own lock, and would release it by closing any descriptor.
        if location.pid == os.getpid() or not requested_at <= location.now <= monotonic_ns():
            return None
        path = Path(f"/proc/{location.pid}/fd/{location.descriptor}")
        with suppress(OSError, ValueError):
            if location.name in str(path.readlink()):
                reader = cls(os.open(path, os.O_RDONLY))
                # The engine may have closed its descriptor in between, and opened another file.
                if location.name in str(path.readlink()):
                    return reader
        return None

    def count(self, key: str) -> int:
        """Return a number that grows with each change of the response for this key."""
        return self._numbers[_slot(key)] + self._numbers[_ALL]

    @property
    def valid(self) -> bool:
        """Whether the engine that counts here is still the only one."""
        # `os.lockf` would say the same by an exception, which takes three times as long.
        try:
            holder = fcntl.fcntl(self._descriptor, fcntl.F_GETLK, _WHOLE_FILE)
        except OSError:
            return False
        return holder.startswith(_WRITE_LOCK) and monotonic_ns() < self._numbers[_UNTIL]
