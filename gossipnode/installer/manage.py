"""`gossipnode-manage`, which runs `manage.py` as the node's user and with the node's settings."""

import os
import pwd
import sys
from collections.abc import Mapping
from typing import Final, NoReturn

from gossipnode.installer import Refusal, node_env
from gossipnode.installer.places import CHECKOUT, DATA, PYTHON, SETTINGS, TOKENS, USER

_SELECTING: Final = frozenset(
    {"DATABASE_URL", "DJANGO_SECRET_KEY", "DJANGO_SETTINGS_MODULE", "HOST", "NODE_ID"}
    | {"NODE_STATE_FILE", "PORT", "PUBLIC_URL", "PYTHONPATH"}
)
"""The caller's variables that could select another node or database, like those of `GOSSIP_`."""
_NOT_USED_YET: Final = (
    f"gossipnode: The node doesn't use {TOKENS} yet. When all programs have their tokens, make"
    f" sure that {SETTINGS} has GOSSIP_HTTP_ACCESS='api', and run: make -C {CHECKOUT} install"
)


def environment(settings: Mapping[str, str]) -> dict[str, str]:
    """Return this process's variables, with the node's settings in place of the caller's."""
    inherited = {
        name: value
        for name, value in os.environ.items()
        if name not in _SELECTING and not name.startswith("GOSSIP_")
    }
    own = {"GOSSIP_DATA_DIR": str(DATA), "HOME": str(DATA), "USER": USER, "LOGNAME": USER}
    return inherited | own | dict(settings)


def as_node_user(command: list[str], capabilities: str = "-all") -> list[str]:
    """Return a command that runs `command` as the node's user."""
    if pwd.getpwuid(os.geteuid()).pw_name == USER:
        return command
    user = "--reuid", USER, "--regid", USER, "--init-groups"
    return ["setpriv", *user, "--inh-caps", capabilities, "--ambient-caps", capabilities, *command]


def manage(arguments: list[str]) -> NoReturn:
    """Replace this process with `manage.py`."""
    try:
        env = environment(node_env.read())
    except PermissionError:
        raise Refusal("Run this as root, for example with sudo.") from None
    command = [str(PYTHON), str(CHECKOUT / "manage.py"), *arguments]
    match arguments:
        case ["gossip", "backup" | "export" | "import", *_]:
            # These commands take a path, which may be relative or open only to root. They keep the
            # caller's directory and root's access to files, but their files belong to the node.
            command = as_node_user(command, "+dac_override")
        case ["gossip", "grant" | "revoke", *_]:
            # These commands change a file of root's, and don't open the data directory.
            if not env.get("GOSSIP_TOKENS_FILE"):
                env["GOSSIP_TOKENS_FILE"] = str(TOKENS)
                print(_NOT_USED_YET, file=sys.stderr)
            os.chdir(CHECKOUT)
        case _:
            command = as_node_user(command)
            os.chdir(CHECKOUT)
    os.umask(0o077)
    os.execvpe(command[0], command, env)  # noqa: S606
