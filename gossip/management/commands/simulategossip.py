"""`manage.py simulategossip`: simulates a cluster in virtual time, to help choose its settings."""

import math
import os
import re
import time
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser
from msgspec.structs import asdict

from gossip import conf
from gossip.core.errors import ConfigurationError
from gossip.core.limits import Limits
from gossip.sim.conditions import Conditions
from gossip.sim.report import lines, picture
from gossip.sim.study import StudyPlan, study

PRESETS = {
    "local": Conditions(latency=0.000_05, jitter=0.000_1),
    "lan": Conditions(latency=0.000_5, jitter=0.001),
    "wan": Conditions(latency=0.04, jitter=0.02),
}
"""Typical network delays on one machine, within one data center, and between data centers."""
RESEND = 0.2
"""The minimum time in seconds before TCP retransmits lost data."""
SETTINGS = (
    *("interval", "heartbeat_interval", "probe_interval", "suspicion_timeout", "cleanup_timeout"),
    "fanout",
)
"""The node settings (`Config` fields) that can be set with a command-line option.

Each option is parsed like its environment variable, for example `--fanout` like `GOSSIP_FANOUT`.
"""


class Command(BaseCommand):
    """Simulates a cluster and prints the measurements."""

    help = (
        "Simulate a cluster in virtual time, so that you can choose intervals and timeouts before"
        " you deploy it. The command reports how long the cluster takes to form, how much traffic"
        " it sends when idle, how fast writes replicate, and how fast failures are detected."
    )
    requires_system_checks = ()

    def add_arguments(self, parser: CommandParser) -> None:
        """Add the options. Delays and timeouts are in milliseconds, as in the node's settings."""
        plan = StudyPlan()
        parser.add_argument(
            "--nodes",
            type=int,
            default=plan.nodes,
            help=f"The number of nodes, from 3 to {Limits().members} (default: %(default)s).",
        )
        parser.add_argument(
            "--seed",
            type=int,
            default=plan.seed,
            help="The random seed. The same seed and options always give the same results.",
        )
        parser.add_argument(
            "--preset",
            choices=PRESETS,
            default="lan",
            help="The network delays to simulate: local for one machine, lan for one site, or wan"
            " for several sites (default: %(default)s).",
        )
        parser.add_argument(
            "--latency",
            type=float,
            help="The minimum network delay between two nodes, in ms. Overrides --preset.",
        )
        parser.add_argument(
            "--jitter",
            type=float,
            help="The maximum random delay added to the latency, in ms. Overrides --preset.",
        )
        parser.add_argument(
            "--loss",
            type=float,
            default=0.0,
            help="The packet loss, as the fraction of frames that are lost and retransmitted. It"
            " must be at least 0 and less than 1.",
        )
        parser.add_argument(
            "--no-resend",
            action="store_true",
            help="Don't retransmit lost frames. This is harsher than TCP, and tests how nodes"
            " repair missed writes.",
        )
        parser.add_argument(
            "--churn",
            type=float,
            default=plan.churn,
            help="How many nodes crash and restart per minute.",
        )
        parser.add_argument(
            "--quiet-seconds",
            type=float,
            default=plan.quiet,
            help="For how many seconds to measure the idle cluster (default: %(default)s).",
        )
        parser.add_argument(
            "--writes",
            type=int,
            default=plan.writes,
            help="How many keys to write (default: %(default)s).",
        )
        parser.add_argument(
            "--kills",
            type=int,
            help="How many nodes to kill in order to measure failure detection. At least two"
            f" nodes must remain (default: {plan.kills}, or fewer in a small cluster).",
        )
        for field in SETTINGS:
            unit = "" if field == "fanout" else ", in ms"
            parser.add_argument(_flag(field), help=f"The value of {_variable(field)}{unit}.")
        parser.add_argument(
            "--picture", type=Path, help="Save a chart of the results to this SVG file."
        )

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the simulation. Progress goes to standard error, and results to standard output."""
        plan = _plan(options)
        began = time.monotonic()

        def report(line: str) -> None:
            self.stderr.write(f"{time.monotonic() - began:6.1f} s  {line}")

        result = study(plan, report)
        self.stdout.write("\n".join(lines(plan, result)))
        if options["picture"] is not None:
            try:
                options["picture"].write_text(picture(plan, result))
            except OSError as error:
                raise CommandError(
                    f"Can't save the chart to {options['picture']} ({error.strerror}). Pass another"
                    " path to --picture."
                ) from error


def _plan(options: dict[str, Any]) -> StudyPlan:
    preset = PRESETS[options["preset"]]
    for name in ("latency", "jitter", "churn", "quiet_seconds", "writes", "kills"):
        if options[name] is not None and not 0 <= options[name] < math.inf:
            raise CommandError(
                f"{_flag(name)} must be a finite number of at least 0, not {options[name]}."
            )
    if not 3 <= options["nodes"] <= Limits().members:
        raise CommandError(f"--nodes must be from 3 to {Limits().members}, not {options['nodes']}.")
    if not 0 <= options["loss"] < 1:
        raise CommandError(
            f"--loss must be at least 0 and less than 1, not {options['loss']}. For example, use"
            " 0.05 for a loss of 5%."
        )
    most = options["nodes"] - 2
    kills = min(StudyPlan().kills, most) if options["kills"] is None else options["kills"]
    if kills > most:
        raise CommandError(
            f"--kills {kills} is too high, because at least two of the {options['nodes']} nodes"
            f" must keep running. Use at most {most}, or increase --nodes."
        )
    _check_picture(options["picture"])
    latency, jitter = options["latency"], options["jitter"]
    return StudyPlan(
        nodes=options["nodes"],
        seed=options["seed"],
        conditions=Conditions(
            latency=preset.latency if latency is None else latency / 1_000,
            jitter=preset.jitter if jitter is None else jitter / 1_000,
            loss=options["loss"],
            resend=None if options["no_resend"] else RESEND,
        ),
        settings=_settings(options),
        quiet=options["quiet_seconds"],
        churn=options["churn"],
        writes=options["writes"],
        kills=kills,
    )


def _check_picture(path: Path | None) -> None:
    """Raise `CommandError` before the simulation starts if there is no write access to `path`."""
    if path is not None and not os.access(path if path.exists() else path.parent, os.W_OK):
        raise CommandError(
            f"Can't save the chart to {path}. Check that its directory exists and is writable."
        )


def _settings(options: dict[str, Any]) -> dict[str, Any]:
    """Parse the options as a node would, and return the `Config` fields that they change.

    Raises `CommandError` if a node would reject them.
    """
    given = {field: options[field] for field in SETTINGS if options[field] is not None}
    environ = {_variable(field): str(value) for field, value in given.items()}
    try:
        config = conf.load(environ, Path.cwd()).core("", "")
    except ConfigurationError as error:
        # Replace the variable names in the error with the options that the user actually typed.
        raise CommandError(
            re.sub(r"GOSSIP_(\w+)", lambda name: _flag(name[1].lower()), str(error))
        ) from None
    # Compare the whole `Config` with the defaults, because one option can change several fields.
    usual = asdict(conf.load({}, Path.cwd()).core("", ""))
    return {name: each for name, each in asdict(config).items() if each != usual[name]}


def _flag(name: str) -> str:
    return "--" + name.replace("_", "-")


def _variable(field: str) -> str:
    return f"GOSSIP_{field.upper()}"
