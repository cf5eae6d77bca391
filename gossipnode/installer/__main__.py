"""The entry point for the Makefile, the units and `gossipnode-manage`."""

import os
import sys
from subprocess import CalledProcessError

from gossipnode.installer import Refusal, node_env, systemd
lazy from gossipnode.installer import arguments, install, manage, plan, service, uninstall
lazy from gossipnode.installer.machine import Machine


def main(step: str, *words: str) -> None:
    """Run a step, or raise `Refusal`."""
    match step:
        case "install":
            given, machine = arguments.parse(os.environ, words), Machine()
            install.install(machine, plan.make_plan(machine, given))
        case "uninstall":
            plan.check_place(Machine())
            uninstall.uninstall(os.environ.get("PURGE", ""))
        case "manage":
            manage.manage(list(words))
        case "check-lines":
            node_env.read()
        case _:
            {"wait": service.wait, "reload": service.reload, "stop": service.stop}[step]()


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (Refusal, OSError, CalledProcessError) as error:
        systemd.set_status(str(error))
        sys.exit(f"gossipnode: {error}")
