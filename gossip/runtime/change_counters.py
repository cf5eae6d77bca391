"""Change counters in shared memory, which invalidate the read caches of other processes.

The engine increments a key's counter before it reports a change to that key. A reader reads the
counter first, and then fetches and caches the entry. The cached entry is current for as long as the
counter is unchanged, provided that no other engine has taken over the node.

Two checks detect a takeover, and neither needs a background thread in the reader:

- The engine holds a POSIX lock on the shared memory. The lock is released when the engine ends,
  before the lock on the data directory is released, and forked processes don't inherit it.
- The shared memory holds the time at which the engine's lease expires. This is needed with Redis,
  where an engine that is merely frozen can be replaced too.

This works only on Linux. It uses an in-memory file instead of a file in the data directory, because
that disk may be full or unresponsive.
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
"""The number of per-key counters.

Keys are hashed to counters, so a change also invalidates other keys that share the counter.
"""
_ALL: Final = SLOTS
"""The index of the global counter, which invalidates all keys."""
_UNTIL: Final = SLOTS + 1
"""The index of the lease expiry time, in monotonic nanoseconds.

No other engine can take over the node before that time, unless this engine ends.
"""
_BYTES: Final = 8 * (SLOTS + 2)
_MAX_LEASE: Final = 3_600.0
"""The longest time, in seconds, for which readers may trust the counters without a renewal.

The limit applies even if the engine's own lease never expires. Each RPC call from a reader renews
the expiry time in shared memory.
"""
_MFD_CLOEXEC: Final = 1
_WRITE_LOCK: Final = struct.pack("h", fcntl.F_WRLCK)
_WHOLE_FILE: Final = _WRITE_LOCK.ljust(64, b"\0")
"""A Linux `struct flock` for the whole file. The lock type comes first on every architecture."""


class Location(msgspec.Struct, frozen=True, array_like=True):
    """Where other processes of this machine find the counters."""

    pid: int
    descriptor: int
    name: str
    now: int
    """The engine's monotonic time in nanoseconds. Readers check that their clock matches it."""


def _slot(key: str) -> int:
    return crc32(key.encode(errors="replace")) % SLOTS


def _memory_file(name: str) -> int:
    """Return the descriptor of a new file in memory. Raises `OSError`."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    # Python builds for an old C library, such as conda's, don't have `os.memfd_create`. Call the C
    # function directly.
    try:
        import ctypes

        descriptor: int = ctypes.CDLL(None).memfd_create(name.encode(), _MFD_CLOEXEC)
    except (ImportError, AttributeError) as error:
        raise OSError("memfd_create() isn't available on this system.") from error
    if descriptor < 0:
        raise OSError("memfd_create() couldn't create a shared memory file.")
    return descriptor


class ChangeCounters:
    """The writing side of the counters, which the engine uses.

    The shared memory is allocated only when another process first asks for its `location`.
    """

    def __init__(self) -> None:
        self.shared = False
        """Whether the counters are in shared memory. If not, there are no caches to invalidate."""
        self._name = f"gossip-{secrets.token_hex(16)}"
        self._descriptor = -1
        self._numbers = memoryview(b"")
        self._closed = False

    def location(self) -> Location | None:
        """Share the counters and return their location, or None if they can't be shared."""
        if not (self.shared or self._closed):
            try:
                self._descriptor = _memory_file(self._name)
                # Write zeros instead of just setting the size, so that the memory is allocated now.
                # A failed allocation during a later access would kill the process with SIGBUS.
                os.write(self._descriptor, bytes(_BYTES))
                self._numbers = memoryview(mmap.mmap(self._descriptor, _BYTES)).cast("Q")
                os.lseek(self._descriptor, 0, os.SEEK_SET)
                os.lockf(self._descriptor, os.F_TLOCK, 0)
                self.shared = True
            except OSError, ValueError:
                self.close()
        if not self.shared:
            return None
        return Location(os.getpid(), self._descriptor, self._name, monotonic_ns())

    def touch(self, key: str | None = None) -> None:
        """Invalidate cached reads of this key, or of all keys if `key` is None."""
        if self.shared:
            self._numbers[_ALL if key is None else _slot(key)] += 1

    def extend(self, seconds_left: Callable[[], float]) -> None:
        """Write the expiry time of the engine's lease to shared memory.

        Readers stop using their caches at that time, because another engine could then take over.
        """
        if self.shared:
            # Read the clock before calling `seconds_left`. If the process freezes between the two
            # calls, the expiry time is then too early rather than too late.
            now = monotonic_ns()
            self._numbers[_UNTIL] = now + int(max(0.0, min(seconds_left(), _MAX_LEASE)) * 1e9)

    def close(self) -> None:
        """Permanently invalidate everything that readers have cached."""
        self.shared, self._closed, self._numbers = False, True, memoryview(b"")
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


class CounterReader:
    """Reads the engine's counters from another process. It is safe to use from any thread."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # Close the descriptor on garbage collection. An explicit `close` method would be unsafe,
        # because another thread may be in the middle of a read.
        finalize(self, os.close, descriptor)
        self._numbers = memoryview(mmap.mmap(descriptor, _BYTES, prot=mmap.PROT_READ)).cast("Q")

    @classmethod
    def open(cls, location: Location, requested_at: int) -> Self | None:
        """Open the engine's counters, or return None if this process can't access them.

        They are usually inaccessible if the engine runs in another container or as another user,
        and always on another machine. `requested_at` is the monotonic time in nanoseconds just
        before the caller requested the location.
        """
        # The engine's own process can't be a reader. A process doesn't see its own POSIX lock, and
        # closing any descriptor of the file would release that lock.
        if location.pid == os.getpid() or not requested_at <= location.now <= monotonic_ns():
            return None
        path = Path(f"/proc/{location.pid}/fd/{location.descriptor}")
        with suppress(OSError, ValueError):
            if location.name in str(path.readlink()):
                reader = cls(os.open(path, os.O_RDONLY))
                # Check the name again. The engine may have closed the descriptor since the first
                # check, and reused its number for another file.
                if location.name in str(path.readlink()):
                    return reader
        return None

    def count(self, key: str) -> int:
        """Return this key's change counter. If it increases, a cached read may be outdated."""
        return self._numbers[_slot(key)] + self._numbers[_ALL]

    @property
    def valid(self) -> bool:
        """Whether the engine that writes these counters still holds its lock and its lease."""
        # Query the lock with `F_GETLK`. `os.lockf` reports a held lock by raising an exception,
        # which takes three times as long.
        try:
            holder = fcntl.fcntl(self._descriptor, fcntl.F_GETLK, _WHOLE_FILE)
        except OSError:
            return False
        return holder.startswith(_WRITE_LOCK) and monotonic_ns() < self._numbers[_UNTIL]
