"""A program that migrates several databases, each in a child process that it kills at a set point.

The arguments are a key of `WAYS`, followed by the databases as `NAME:MOMENT`. `MOMENT` is one of:

- the name of a migration, to kill the process just before Django records that migration;
- `permissions`, to kill it while it creates permissions after the last migration;
- `never`, to let it finish.
"""

import os
import signal
import sys
from typing import Any

import django
from django.core.management import call_command
from django.db import connection

from gossip.management.running import run
from gossip.stores.migrating import prepare_database

WAYS = {
    "start": prepare_database,
    "command": lambda: run(["manage.py", "migrate", "-v", "0", "--skip-checks"]),
    # Django's own `migrate` command, as used by host projects and by earlier releases.
    "django": lambda: call_command("migrate", verbosity=0),
    "first_release": lambda: call_command("migrate", "gossip", "0001", verbosity=0),
}


def migrate(way: str, name: str, moment: str) -> None:
    def kill_if_due(execute: Any, sql: str, values: Any, *rest: Any) -> Any:
        recorded = sql.startswith('INSERT INTO "django_migrations"') and ".".join(values[:2])
        permits = sql.startswith('INSERT INTO "auth_permission"') and "permissions"
        if moment in (recorded, permits):
            os.kill(os.getpid(), signal.SIGKILL)
        return execute(sql, values, *rest)

    connection.settings_dict["NAME"] = name
    with connection.execute_wrapper(kill_if_due):
        WAYS[way]()


if __name__ == "__main__":
    django.setup()
    for argument in sys.argv[2:]:
        name, moment = argument.rsplit(":", 1)
        if (child := os.fork()) == 0:
            migrate(sys.argv[1], name, moment)
            sys.exit(0)
        ended = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        assert ended == (0 if moment == "never" else -signal.SIGKILL), (argument, ended)
