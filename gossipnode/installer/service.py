"""The steps of `gossipnode.service`, which only systemd runs.

In a split node, that unit runs no part of the node. It wants the units of the processes, and they
are `PartOf` it, so they start and stop with it. It ends when one of them does, so that its status
shows the failure. Each process starts it again, so it recovers when they do.
"""

import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Final

from gossipnode.installer import Refusal, node_env, readiness, systemd
from gossipnode.installer.machine import Machine
from gossipnode.installer.manage import as_node_user, environment
from gossipnode.installer.places import CHECKOUT, PYTHON, REDIS, SERVICE

PATIENCE: Final = 120.0
"""Seconds after which a start succeeds although the node isn't ready. A failure would kill it."""


def wait() -> None:
    """Return when the node is ready or waits for its peers. Raise `Refusal` if a process exits."""
    # systemd sets this variable only for a single process, whose unit already has a main process.
    main = os.environ.get("MAINPID")
    units = [SERVICE] if main else systemd.enabled()
    if units in ([], [REDIS]):
        raise Refusal(f"The node has no enabled process. Run: make -C {CHECKOUT} install")
    settings, deadline = node_env.read(), time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        answer = readiness.ask(units, settings)
        if not main:
            _require_running(units)
        elif not Path("/proc", main).exists():
            raise Refusal(f"The node has exited:\n{_last_output(SERVICE)}")
        if readiness.READY in answer or readiness.WAITS in answer:
            return
        time.sleep(0.25)


def _require_running(units: list[str]) -> None:
    for unit in filter(_is_down, units):
        output = _last_output(unit)
        # Look again, because a process that has started meanwhile won't start this unit again.
        if _is_down(unit):
            raise Refusal(f"{unit} isn't running:\n{output}")


def _is_down(unit: str) -> bool:
    state = systemd.show(unit, "ActiveState", "Job")
    # A unit with a job is being restarted.
    return state["ActiveState"] != "active" and not state["Job"]


def _last_output(unit: str) -> str:
    invocation = systemd.show(unit, "InvocationID")["InvocationID"]
    return systemd.log(unit, f"_SYSTEMD_INVOCATION_ID={invocation}", last=4)


def reload() -> None:
    """Restart the node if its settings are valid."""
    units = Machine().processes()
    # Only a web process has to be able to serve clients, so prefer its variables.
    unit = next(filter(systemd.has_port, units), units[0] if units else SERVICE)
    role = "web" if systemd.has_port(unit) else "worker"
    command = as_node_user([str(PYTHON), "-m", "gossipnode.installer.check", role])
    env = environment(systemd.variables(unit, node_env.read()))
    if role == "web" and Machine().is_taken(env.get("HOST") or "127.0.0.1", env["PORT"]):
        raise Refusal(f"Port {env['PORT']} is in use. The node keeps its old settings.")
    if subprocess.run(command, env=env, cwd=CHECKOUT, check=False).returncode:  # noqa: S603
        raise Refusal("The node keeps running with its old settings.")
    # Ignore the SIGTERM that the restart sends to this process. If the signal killed the process,
    # systemd would log the reload as a failure.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    # The restart takes over the job of `systemctl reload`, which therefore waits for it.
    systemd.run("systemctl", "restart", "--no-block", SERVICE)


def stop() -> None:
    """Wait for the processes to end, which `systemctl stop` wouldn't do by itself."""
    # This also runs when one process has exited, and the others must then keep running.
    if "stop" in systemd.output("systemctl", "list-jobs", "--no-legend", SERVICE).split():
        for units in "gossipnode-*@*.service", REDIS:
            systemd.run("systemctl", "stop", "--job-mode=ignore-dependencies", units)
