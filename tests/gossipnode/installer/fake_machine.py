"""A description of a machine, for the installer's decisions."""

from dataclasses import dataclass, field
from pathlib import Path

from gossipnode.installer import arguments, node_env, systemd
from gossipnode.installer.places import CHECKOUT
from gossipnode.installer.plan import make_plan

FIRST = {"ADDRESS": "10.0.0.1", "PEERS": "10.0.0.1,node2", "KEYS": "/root/cluster.keys"}
KEY = "gossipkey_first\n"


@dataclass
class FakeMachine:
    """A new Debian machine at 10.0.0.1 and fd00::1, on which root has the cluster's key file."""

    is_root: bool = True
    has_systemd: bool = True
    directory: Path = CHECKOUT
    name: str = "node1"
    python: Path = Path("/usr/bin/python3.15")
    root_owns_checkout: bool = True
    is_readable: bool = True
    runs_python: bool = True
    programs: tuple = ()
    links: tuple = ()
    shipped: tuple = ()
    units: tuple = ()
    taken: tuple = ()
    files: dict = field(default_factory=dict)
    drop_ins: dict = field(default_factory=dict)

    def plan(self, **environ):
        return make_plan(self, arguments.parse(environ))

    def settings(self, **environ):
        return node_env.parse(self.plan(**environ).text)

    def others_can_read_checkout(self):
        return self.is_readable

    def units_can_run_python(self):
        return self.runs_python

    def has_program(self, name):
        return name in self.programs

    def is_link(self, path):
        return path in self.links

    def read(self, path):
        return {Path(FIRST["KEYS"]): KEY, **self.files}.get(path)

    def is_shipped(self, path):
        return path in self.shipped

    def processes(self):
        return sorted(f"{unit}.service" for unit in self.units)

    def variables(self, unit, settings):
        return systemd.with_defaults(unit, self.drop_ins | settings)

    def own_address(self, host):
        return host if host in {"10.0.0.1", "fd00::1", "127.0.0.1"} else None

    def addresses(self):
        return "10.0.0.1 fd00::1"

    def is_taken(self, host, port):
        return (host, port) in self.taken
