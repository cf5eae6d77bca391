"""Carries out a `Plan`. The node and its files don't change until every check has passed."""

import os
import subprocess
import sysconfig
import time
from pathlib import Path
from subprocess import CalledProcessError

from gossipnode.installer import INVALID, Refusal, places, readiness, systemd
from gossipnode.installer.machine import Machine
from gossipnode.installer.manage import environment
from gossipnode.installer.places import EXAMPLES, PYTHON, REDIS, SERVICE, UNITS, USER, VENV
from gossipnode.installer.plan import Plan
from gossipnode.installer.systemd import run


def install(machine: Machine, plan: Plan) -> None:
    """Install or upgrade the node, start it, and report on it."""
    os.umask(0o022)
    _fetch(machine, plan)
    _check_with_node(plan)
    _write_configuration(machine, plan)
    started = f"--since=@{time.time():.6f}"
    try:
        if plan.is_upgrade:
            # The node imports some modules late, so stop it before pip replaces them.
            run("systemctl", "stop", *places.PATTERNS)
            _pip(plan)
        _prepare_code()
        _write_units(machine, plan)
        _start(plan)
    except CalledProcessError as error:
        log = systemd.log("gossipnode*", started, last=20)
        command = " ".join(error.cmd)
        advice = f"`{command}` failed, so the node may be down. Fix the error, and run this again."
        raise Refusal(f"{advice}\n{log}".strip()) from None
    readiness.report(plan, started)


def _pip(plan: Plan, *options: str) -> None:
    files = ["-c", "constraints.txt", "-r", "requirements.txt"]
    if _uses_postgresql(plan):
        files += ["-r", "requirements-postgres.txt"]
    run(PYTHON, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *files, *options)


def _uses_postgresql(plan: Plan) -> bool:
    return plan.variables.get("DATABASE_URL", "").startswith("postgres")


def _fetch(machine: Machine, plan: Plan) -> None:
    """Download what is missing, while the node is still running."""
    if REDIS in plan.units and not machine.has_program("redis-server"):
        try:
            run("apt-get", "install", "--yes", "redis-server")
        except CalledProcessError, FileNotFoundError:
            advice = "Install redis-server, perhaps after `apt-get update`, and run this again."
            raise Refusal(advice) from None
        # Debian starts a Redis that the node doesn't use.
        run("systemctl", "disable", "--quiet", "--now", "redis-server")
    try:
        if not (VENV / "bin/pip").exists():
            run(machine.python, "-m", "venv", VENV)
        _pip(plan, *["--dry-run"] * plan.is_upgrade)
    except CalledProcessError:
        raise Refusal("pip failed, so the node was left as it is.") from None


def _check_with_node(plan: Plan) -> None:
    """Let the node's own code check the settings, the checksum of each key, and the tokens."""
    # The files of keys and tokens may not be in their places yet.
    variables = dict(plan.variables)
    if places.KEYS in plan.copies:
        variables["GOSSIP_CLUSTER_KEYS_FILE"] = str(plan.copies[places.KEYS])
    if plan.tokens in plan.copies or not plan.tokens.exists():
        variables["GOSSIP_TOKENS_FILE"] = str(plan.copies.get(plan.tokens, ""))
    command = [str(PYTHON), "-B", "-m", "gossipnode.installer.check", "files"]
    env = environment(variables)
    done = subprocess.run(command, env=env, capture_output=True, check=False)  # noqa: S603
    # In an upgrade, the new code may be unable to run until pip has replaced the old packages.
    if done.returncode == INVALID or (done.returncode and not plan.is_upgrade):
        raise Refusal(f"{done.stderr.decode().strip()} The node was left as it is.")


def _copy(source: Path | str, target: Path, mode: str, group: str = "root") -> None:
    run("install", "-D", "--mode", mode, "--group", group, source, target)


def _write_configuration(machine: Machine, plan: Plan) -> None:
    _copy(EXAMPLES / "gossipnode.sysusers", places.SYSUSERS, "0644")
    run("systemd-sysusers", places.SYSUSERS.name)
    run("install", "-d", "-m", "2750", "-g", USER, places.CONFIGURATION)
    # The directory keeps other users from the tokens, and 0644 suits a copy whose group differs.
    if not plan.tokens.exists():
        _copy(os.devnull, plan.tokens, "0644", USER)
    for target, source in plan.copies.items():
        if source.resolve() != target.resolve():
            _copy(source, target, "0640" if target == places.KEYS else "0644", USER)
    if machine.read(places.SETTINGS) != plan.text:
        # Replace the file only when its successor is complete, because the disk may be full.
        _copy(os.devnull, new := Path(f"{places.SETTINGS.resolve()}.new"), "0640", USER)
        new.write_text(plan.text, "utf-8", "surrogateescape")
        run("sync", new)
        new.replace(places.SETTINGS.resolve())
    # A file that was written by hand may be open to every user, or closed to the node.
    for path in filter(Path.exists, (places.SETTINGS, places.KEYS)):
        run("chgrp", USER, path)
        path.chmod(0o640)
    for script in places.SCRIPTS:
        _copy(EXAMPLES / script.name, script, "0755")


def _prepare_code() -> None:
    packages = sysconfig.get_path("purelib", "venv", {"base": VENV})
    Path(packages, "gossipnode.pth").write_text(f"{places.CHECKOUT}\n")
    # The units can't write bytecode into the checkout, and would compile it at every start.
    run(PYTHON, "-m", "compileall", "-q", "gossip", "gossipnode")
    # `make key` may have created the environment with a stricter umask.
    run("chmod", "-R", "go+rX", VENV)


def _write_units(machine: Machine, plan: Plan) -> None:
    for name in places.UNIT_FILES:
        controls = name == SERVICE and SERVICE not in plan.units
        new, old = EXAMPLES / ("gossipnode-split.unit" if controls else name), UNITS / name
        if machine.read(old) not in {None, machine.read(new)} and not machine.is_shipped(old):
            run("mv", "--backup=numbered", old, f"{old}.before")
            print(
                f"Replaced an edited unit, and saved it as {old}.before. Repeat your changes with:"
                f" systemctl edit {name}"
            )
        _copy(new, old, "0644")
    run("systemctl", "daemon-reload")
    # `reenable` also removes the links that made each unit start by itself at boot.
    run("systemctl", "reenable", "--quiet", *sorted({SERVICE, *plan.units}))


def _start(plan: Plan) -> None:
    run("install", "-d", "-m", "0700", places.DATA)
    run("chown", "-Rh", f"{USER}:", f"{places.DATA}/")
    # A node migrates SQLite when it starts, but it leaves a database server to the operator.
    if _uses_postgresql(plan):
        run(places.MANAGE, "migrate", "--no-input", "--verbosity", "0")
    run("systemctl", "start", "--quiet", SERVICE)
