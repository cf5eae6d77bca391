"""`make uninstall`, which removes the node's programs, and with `PURGE=yes` also its files."""

import json
import shutil
from collections.abc import Collection
from pathlib import Path

from gossipnode.installer import Refusal, places, systemd
from gossipnode.installer.places import CONFIGURATION, DATA, UNITS, USER


def uninstall(purge: str) -> None:
    """Stop the node and remove it, and list what is left."""
    if purge not in {"", "yes"}:
        raise Refusal("PURGE must be `yes`, or be left out.")
    systemd.run("systemctl", "stop", *places.PATTERNS)
    for pattern in places.PATTERNS:
        for path in *UNITS.glob(pattern), *UNITS.glob(f"*.wants/{pattern}"):
            path.unlink()
    systemd.output("rmdir", UNITS / f"{places.SERVICE}.wants")
    systemd.run("systemctl", "daemon-reload")
    systemd.output("systemctl", "reset-failed", *places.PATTERNS)
    listed = json.loads(systemd.output("findmnt", "--json", "--list", "--output=TARGET"))
    mounts = {Path(each["target"]) for each in listed["filesystems"]}
    for path in *places.SCRIPTS, places.SYSUSERS, places.VENV:
        remove(path, mounts)
    for directory in (DATA, CONFIGURATION) if purge else ():
        if directory.is_dir(follow_symlinks=False):
            for path in directory.iterdir():
                remove(path, mounts)
    _list_rest(is_purged=bool(purge))


def remove(path: Path, mounts: Collection[Path]) -> None:
    """Delete a file or a tree, without following a link or entering a mount."""
    if path.parent.resolve() / path.name in mounts:
        return
    if not path.is_dir(follow_symlinks=False):
        path.unlink(missing_ok=True)
    elif any(mount.is_relative_to(path.resolve()) for mount in mounts):
        for child in path.iterdir():
            remove(child, mounts)
    else:
        shutil.rmtree(path)


def _list_rest(*, is_purged: bool) -> None:
    print("The node is uninstalled. This is left:")
    filled = [path for path in (DATA, CONFIGURATION) if any(path.glob("*"))]
    for path in *filled, *sorted(UNITS.glob("gossipnode*.service.*")):
        print(f"  {path}")
    # Otherwise, the next system user would get the same ID, and with it any remaining files.
    print(f"  The user {USER}, this checkout, and Debian's packages, such as redis-server")
    print("  The files from KEYS and TOKENS, backups, and any data that you keep elsewhere")
    if not is_purged:
        print(f"To empty {DATA} and {CONFIGURATION} too, run: make uninstall PURGE=yes")
