"""Reads the systemd units in docs/deployment, so that tests can run their commands."""

import re
import shlex
from string import Template
from typing import NamedTuple

from tests.support.child_process import ROOT

FILES = ROOT / "docs" / "deployment"


class Unit(NamedTuple):
    """The command that systemd runs for a unit, and the variables that it sets."""

    command: list[str]
    variables: dict[str, str]


def options_of(file: str) -> dict[str, str]:
    """Return the options of a unit file, from all of its sections."""
    return dict(re.findall(r"^(\w+)=(.*)$", (FILES / file).read_text(), re.MULTILINE))


def load_unit(name: str, environment_file: str) -> Unit:
    """Return a unit such as `gossipnode-worker@1`, given the text of its `EnvironmentFile`."""
    template, at, instance = name.partition("@")
    options = options_of(f"{template}{at}.service")
    # In systemd, `EnvironmentFile` overrides `Environment`, whichever comes first in the unit.
    variables = assignments(options["Environment"].replace("%i", instance))
    variables |= assignments(environment_file)
    words = shlex.split(options["ExecStart"].replace("%i", instance))
    return Unit([Template(word).substitute(variables) for word in words], variables)


def assignments(text: str) -> dict[str, str]:
    """Return the variables that the text sets, without their quotes."""
    return dict(word.split("=", 1) for word in shlex.split(text, comments=True))
