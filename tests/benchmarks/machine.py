"""Describes the machine that runs the benchmarks, so that readers can interpret the results."""

import os
import platform
from datetime import UTC, datetime
from pathlib import Path


def describe() -> str:
    """One line with the machine, its load and the date."""
    load = os.getloadavg()[0]
    return f"{identify()}; load {load:.1f} before the start; {datetime.now(UTC):%Y-%m-%d}"


def identify() -> str:
    """Describe the properties that don't change between runs: the hardware, Linux and Python."""
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    return (
        f"{_processor()}, {os.cpu_count()} cores, {memory:.0f} GB; Linux {platform.release()};"
        f" {platform.python_implementation()} {platform.python_version()}"
    )


def _processor() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        name, _, value = line.partition(":")
        if name.strip() == "model name":
            return value.strip()
    return platform.machine()
