"""Runs `make install` on a disposable view of this machine.

The sandbox has its own network, and overlays in memory on the directories the installer changes.
Stand-ins take the place of systemd, apt and pip, and record their arguments. No node starts, and
the installer is told that it is ready. `make prove-install` runs the installer with the real ones.
"""

import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gossip.conf.cluster_key import new_key, write_key
from tests.support.child_process import ROOT, BackgroundProcess, clean_environment, run_command
from tests.support.network.network_namespace import skip_without_own_network
from tests.support.system import program

KEY = write_key(new_key())
SETTINGS = "/etc/gossipnode/node.env"

_MOUNTS = """
mount -t tmpfs run /run
for directory in /etc /opt /usr/local /var/lib /var/log; do
    layer=/run/layers$directory; mkdir -p $layer/upper $layer/work
    options=lowerdir=$directory,upperdir=$layer/upper,workdir=$layer/work
    mount -t overlay -o $options disk $directory
done
mkdir -p /opt/gossipnode; mount -t tmpfs -o mode=755 checkout /opt/gossipnode
ip link set lo up
for address in 10.0.0.1 10.0.0.2 fd00::1; do ip address add $address dev lo; done
echo "The sandbox is ready."; exec sleep infinity
"""

_FILES = """
cd "$1"; cp -a --parents Makefile manage.py gossip gossipnode docs/deployment /opt/gossipnode
cd /opt/gossipnode; chown -R root: .; chmod -R go+rX .
git init --quiet; git add docs
"$2" -m venv --without-pip .venv
site=$(echo .venv/lib/*/site-packages)
echo "$3" > $site/tests.pth
echo 'import sys; print("pip", *sys.argv[1:], file=open("/run/calls", "a"))' > $site/pip.py
mkdir -p /run/systemd/system /run/bin /etc/systemd/system/multi-user.target.wants
for name in apt-get journalctl redis-server setpriv systemctl systemd-run systemd-sysusers; do
    printf '#!/bin/sh\\necho "%s $*" >> /run/calls\\n' $name > /run/bin/$name
done
chmod +x /run/bin/*
cat > $site/sitecustomize.py << END
import sys
if sys.orig_argv[-1] == "install":
    sys.path.append("/opt/gossipnode")
    from gossipnode.installer import readiness
    readiness.ask = lambda *_: readiness.READY
END
echo 'id gossipnode > /dev/null 2>&1 || useradd --system gossipnode' >> /run/bin/systemd-sysusers
echo "$4" > /run/cluster.keys
"""


class Sandbox:
    """A machine with a checkout in /opt/gossipnode, and a cluster key in /run/cluster.keys."""

    def __init__(self, pid: int) -> None:
        self._pid = pid

    def run(self, script: str, *arguments: object, status: int | None = 0) -> str:
        """Run a script in the checkout, and return its output and errors."""
        enter = ["nsenter", f"--target={self._pid}", "--mount", "--net"]
        script = f"exec 2>&1; cd /opt/gossipnode; {script}"
        env = clean_environment(PATH="/run/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        # An outer `make` would otherwise pass its own variables on.
        env = {name: text for name, text in env.items() if not name.startswith("MAKE")}
        command = [*enter, "sh", "-ec", script, "sh", *map(str, arguments)]
        return run_command(command, env=env, status=status).stdout

    def path(self, name: str) -> Path:
        """Return the path through which the test can open a file in the sandbox."""
        return Path(f"/proc/{self._pid}/root{name}")

    def reset(self) -> None:
        """Remove everything that an installation or a test has added."""
        self.run(
            "rm -rf /etc/gossipnode /var/lib/gossipnode /usr/local/*/gossipnode*;"
            " find /etc/systemd/system -name 'gossipnode*' -prune -exec rm -r {} +; : > /run/calls"
        )


@contextmanager
def sandbox() -> Iterator[Sandbox]:
    skip_without_own_network()
    for name in "git", "make", "ip":
        program(name)
    with BackgroundProcess(["unshare", "--mount", "--net", "sh", "-ec", _MOUNTS]) as holder:
        holder.wait_for("The sandbox is ready.")
        machine = Sandbox(holder.child.pid)
        machine.run(_FILES, ROOT, sys.executable, sysconfig.get_path("purelib"), KEY)
        machine.reset()
        yield machine
