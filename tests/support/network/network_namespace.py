"""Runs a test in its own network namespace, where it can simulate machines that disappear."""

import ctypes
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from tests.support import system
from tests.support.child_process import run_command

_NEW_NETWORK: Final = 0x40000000
"""`CLONE_NEWNET` of unshare(2)."""
_SWITCH: Final = "switch"


def in_own_network[T](work: Callable[[], T]) -> T:
    """Call `work` in a thread with a new network namespace, which has only loopback.

    Processes that the thread starts share that namespace. Call `skip_without_own_network` first,
    because only root can create one.
    """
    with ThreadPoolExecutor(1, initializer=_leave) as thread:
        return thread.submit(work).result()


class Machine(ThreadPoolExecutor):
    """A simulated machine: a thread in its own network namespace, connected to the switch."""

    def __init__(self, address: str) -> None:
        super().__init__(1, initializer=_leave)
        self.address = address
        thread = self.run(threading.get_native_id)
        cable = f"to{thread}"
        _ip("link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", str(thread))
        _ip("link", "set", cable, "master", _SWITCH, "up")
        self.run(lambda: _configure("eth0", address))

    def run[T](self, work: Callable[[], T]) -> T:
        """Call `work` in the machine's thread. Processes that it starts share its network."""
        return self.submit(work).result()


def add_switch(address: str) -> None:
    """Create the bridge that `Machine`s connect to. Call this only inside `in_own_network`."""
    _ip("link", "add", _SWITCH, "type", "bridge")
    _configure(_SWITCH, address)


def _configure(device: str, address: str) -> None:
    _ip("address", "add", f"{address}/24", "dev", device)
    _ip("link", "set", device, "up")


def add_address(address: str) -> None:
    """Add an address to this network."""
    _ip("address", "add", f"{address}/32", "dev", "lo")


def remove_address(address: str) -> None:
    """Remove an address, so that packets to and from it vanish without an error."""
    _ip("address", "del", f"{address}/32", "dev", "lo")


def skip_without_own_network() -> None:
    """Skip the test if this process may not create a network, or if `ip` is missing."""
    system.needs("root", os.geteuid() == 0)
    system.program("ip")


def _leave() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(_NEW_NETWORK):
        raise OSError(ctypes.get_errno(), "no network of our own")
    _ip("link", "set", "lo", "up")


def _ip(*arguments: str) -> None:
    run_command(["ip", *arguments])
