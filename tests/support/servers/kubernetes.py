"""Simulates Kubernetes with local processes, to test docs/deployment/kubernetes.yaml.

The simulation follows the Kubernetes documentation. Each pod is a process with its own network,
root directory and user. No image is built: the settings are read from the Dockerfile. Use this
module as root, inside `in_own_network`.
"""

import itertools
import os
import re
import shlex
import signal
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from subprocess import PIPE
from typing import Any

import yaml

from tests.support.child_process import ROOT, Process, run_command, start_process, stop_process
from tests.support.clients.node_client import Answer
from tests.support.servers.dns_server import name_server
from tests.support.waiting import PROMPTLY, eventually

NAMESPACE = "shop"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
DNS_CACHE = 30
"""How many seconds CoreDNS caches an answer for, with the default Kubernetes configuration."""

_FILES = ROOT / "docs" / "deployment"
_DOCKERFILE = (_FILES / "Dockerfile").read_text()
_OBJECTS = {
    (each["kind"], each["metadata"]["name"]): each["spec"]
    for each in yaml.safe_load_all((_FILES / "kubernetes.yaml").read_text())
}
STATEFUL_SET = _OBJECTS["StatefulSet", "gossip"]
SERVICES = {name: spec for (kind, name), spec in _OBJECTS.items() if kind == "Service"}
POD = STATEFUL_SET["template"]["spec"]
(CONTAINER,) = POD["containers"]
PORT: int = CONTAINER["ports"][0]["containerPort"]

_GATEWAY = "10.244.0.1"
_SYSTEM = ("/bin", "/dev", "/lib", "/lib64", "/proc", "/usr", "/etc/ld.so.cache")


def instruction(name: str) -> str:
    """Return the arguments of a Dockerfile instruction, which must occur exactly once."""
    found: list[str] = re.findall(rf"^{name} (.*)$", _DOCKERFILE, re.MULTILINE)
    (arguments,) = found
    return arguments


def environment(pod: str, secret: Mapping[str, str]) -> dict[str, str]:
    """Return a container's environment variables, from the image, Services and manifest."""
    found = dict(each.split("=") for each in instruction("ENV").split())
    for name, service in SERVICES.items():
        if POD.get("enableServiceLinks", True) and service.get("clusterIP") != "None":
            found[f"{name.upper().replace('-', '_')}_PORT"] = f"tcp://10.96.0.2:{PORT}"
    fields = {"metadata.name": pod, "metadata.namespace": NAMESPACE}
    own: dict[str, str] = {}
    for variable in CONTAINER["env"]:
        match variable:
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                value = fields[path]
            case {"valueFrom": {"secretKeyRef": {"name": "gossip", "key": key, **options}}}:
                if options.get("optional") and key not in secret:
                    continue
                value = secret[key]
            case _:
                value = re.sub(r"\$\((\w+)\)", lambda name: own[name[1]], variable["value"])
        own[variable["name"]] = value
    return found | own


class Pod:
    """One pod of the StatefulSet. After a restart, it has the same volumes but a new address."""

    def __init__(self, name: str, directory: Path, secret: Mapping[str, str]) -> None:
        self.name = name
        self.dns_name = f"{name}.{STATEFUL_SET['serviceName']}.{DOMAIN}"
        self.address = ""
        self.directory = directory
        self.log = directory / "log"
        self._secret = secret
        self._process: Process | None = None
        directory.mkdir()
        self.log.touch()

    def start(self, address: str) -> None:
        """Start the container, in a new network with this address."""
        self.address = address
        self.mount_volumes()
        command = self._in_container(*yaml.safe_load(instruction("CMD")))
        outside = f"pod{address.rpartition('.')[2]}"
        # The shell waits for a line on stdin, which we send once its network is set up.
        waiting = ["unshare", "--net", "sh", "-c", 'echo; read _; exec "$@" >&2', "sh", *command]
        with self.log.open("ab") as log:
            process = self._process = start_process(waiting, stdin=PIPE, stdout=PIPE, stderr=log)
        assert process.stdin is not None
        assert process.stdout is not None
        with process.stdin, process.stdout:
            process.stdout.readline()
            run_command(
                f"ip link add {outside} type veth peer name eth0 netns {process.pid}".split()
            )
            _run(f"ip link set {outside} master pods up")
            for step in f"address add {address}/24 dev eth0", "link set eth0 up", "link set lo up":
                _run(f"nsenter --net --target {process.pid} ip {step}")
            process.stdin.write("\n")

    def execute(self, *arguments: str) -> str:
        """Run the image's entry point with the pod's volumes, and return its output."""
        return run_command(["unshare", "--net", *self._in_container(*arguments)]).stdout

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """Send one request to the pod's address, which is also its default `Host`."""
        connection = HTTPConnection(self.address, PORT, timeout=PROMPTLY)
        try:
            connection.request(method, path, body, {"Content-Type": "application/json"} | headers)
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())
        finally:
            connection.close()

    def passes(self, probe: str) -> bool:
        """Whether this probe of the manifest succeeds. Raises `RuntimeError` if the node ended."""
        if self._process is None or self._process.poll() is not None:
            raise RuntimeError(f"{self.name} does not run")
        try:
            return 200 <= self.request("GET", CONTAINER[probe]["httpGet"]["path"]).status < 400
        except OSError:
            return False

    def terminate(self) -> None:
        """Send the signal to stop."""
        assert self._process is not None
        self._process.terminate()

    def wait_ended(self) -> int:
        """Wait for the exit code. Raises `TimeoutExpired` after the termination grace period."""
        assert self._process is not None
        return self._process.wait(POD["terminationGracePeriodSeconds"])

    def kill(self) -> None:
        """Kill the process, if it runs."""
        stop_process(self._process, signal.SIGKILL)

    def mount_volumes(self) -> None:
        """Create the volumes that are missing, bring the Secret up to date, and apply `fsGroup`."""
        security = POD["securityContext"]
        sources = {each["name"]: each for each in POD["volumes"]}
        for mount in CONTAINER["volumeMounts"]:
            volume, source = self.directory / mount["name"], sources.get(mount["name"], {})
            is_new = not volume.exists()
            volume.mkdir(exist_ok=True)
            if is_new:
                volume.chmod(0o777 if "emptyDir" in source else 0o755)
            if "secret" in source:
                self._project(volume, source["secret"])
            # `fsGroupChangePolicy` applies only to persistent volume claims.
            spared = not source and security.get("fsGroupChangePolicy") == "OnRootMismatch"
            if "fsGroup" in security and (is_new or not spared):
                _give_to_group(volume, security["fsGroup"], 0o440 if "secret" in source else 0o660)

    def _project(self, volume: Path, source: Mapping[str, Any]) -> None:
        """Write a Secret's files as the kubelet does, by swapping the `..data` symlink."""
        version = volume / f"..{len(list(volume.iterdir()))}"
        version.mkdir()
        version.chmod(0o755)
        for item in source["items"]:
            file, link = version / item["path"], volume / item["path"]
            file.write_text(self._secret[item["key"]])
            file.chmod(source.get("defaultMode", 0o644))
            if not link.is_symlink():
                link.symlink_to(Path("..data", item["path"]))
        (volume / "..new").symlink_to(version.name)
        (volume / "..new").replace(volume / "..data")

    def _in_container(self, *arguments: str) -> list[str]:
        """The command that runs the entry point with the pod's files, user and variables."""
        root, resolv_conf = self.directory / "root", self.directory / "resolv.conf"
        root.mkdir(exist_ok=True)
        search = f"{DOMAIN} svc.cluster.local cluster.local"
        resolv_conf.write_text(f"nameserver {_GATEWAY}\nsearch {search}\noptions ndots:5\n")
        resolv_conf.chmod(0o644)
        workdir = instruction("WORKDIR")
        mounts: list[tuple[Path, str, bool]] = [
            *((Path(path), path, True) for path in _SYSTEM if Path(path).exists()),
            *(
                (self.directory / each["name"], each["mountPath"], each.get("readOnly", False))
                for each in CONTAINER["volumeMounts"]
            ),
            (resolv_conf, "/etc/resolv.conf", True),
            (Path(sys.base_prefix), sys.base_prefix, True),
            (Path(sys.prefix), "/venv", True),
            *((ROOT / name, f"{workdir}/{name}", True) for name in _copied()),
        ]
        steps = [["umask", "022"], ["mount", "-t", "tmpfs", "-o", "mode=755", "none", str(root)]]
        for source, target, read_only in mounts:
            place = root / target.lstrip("/")
            steps.append(["mkdir", "-p", str(place if source.is_dir() else place.parent)])
            if not source.is_dir():
                steps.append(["touch", str(place)])
            steps.append(["mount", "--rbind", "-r" if read_only else "-w", str(source), str(place)])
        steps.append(["mount", "-o", "remount,ro", str(root)])
        security = POD["securityContext"]
        user, group = security["runAsUser"], security["runAsGroup"]
        variables = environment(self.name, self._secret) | {"PATH": "/venv/bin"}
        return [
            *("unshare", "--mount", "sh", "-c"),
            " && ".join([*map(shlex.join, steps), 'exec "$@"']),
            *("sh", "chroot", f"--userspec=+{user}:+{group}"),
            *(f"--groups=+{security.get('fsGroup', group)}", str(root)),
            *("env", "-i", "-C", workdir, *(f"{name}={it}" for name, it in variables.items())),
            *yaml.safe_load(instruction("ENTRYPOINT")),
            *arguments,
        ]


class Kubernetes:
    """The simulated cluster: the pods, their DNS names, and the endpoints of the client Service."""

    def __init__(self, directory: Path, secret: Mapping[str, str]) -> None:
        names = (f"gossip-{ordinal}" for ordinal in range(STATEFUL_SET["replicas"]))
        self.pods = [Pod(name, directory / name, secret) for name in names]
        self.endpoints: list[Pod] = []
        self.names: dict[str, str] = {}
        """The DNS records, from name to address. Only `expire_dns_cache` updates them."""
        self._addresses = (f"10.244.0.{number}" for number in itertools.count(2))

    @contextmanager
    def running(self) -> Iterator[None]:
        """Set up the network and DNS for the block. If it fails, show the logs of the pods."""
        # Give the bridge a fixed MAC address. Otherwise, it would borrow the address of one pod's
        # interface, and lose it when that pod stops.
        _run("ip link add pods address 02:00:00:00:00:01 type bridge")
        _run(f"ip address add {_GATEWAY}/24 dev pods")
        _run("ip link set pods up")
        try:
            with name_server(_GATEWAY, self.names):
                yield
        except BaseException as error:
            for pod in self.pods:
                error.add_note(f"{pod.name}:\n{pod.log.read_text()[-3000:]}")
            raise
        finally:
            for pod in self.pods:
                pod.kill()

    def create(self, pod: Pod) -> None:
        """Start a pod at a new address."""
        pod.start(next(self._addresses))

    def wait_ready(self, pod: Pod) -> None:
        """Probe a pod until it is ready, and add it to the endpoints."""
        for probe in "startupProbe", "readinessProbe":
            eventually(partial(pod.passes, probe))
        self.endpoints = [*self.endpoints, pod]

    def expire_dns_cache(self) -> None:
        """Update the DNS records to the pods' current addresses."""
        all_pods = SERVICES[STATEFUL_SET["serviceName"]].get("publishNotReadyAddresses")
        listed = self.pods if all_pods else self.endpoints
        self.names |= {pod.dns_name: pod.address for pod in listed}


def _copied() -> list[str]:
    lines = re.findall(r"^COPY (.*) \S+$", _DOCKERFILE, re.MULTILINE)
    return [name for line in lines for name in line.split()]


def _give_to_group(volume: Path, group: int, rights: int) -> None:
    for path in volume, *volume.rglob("*"):
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | rights | (0o2110 if path.is_dir() else 0))


def _run(command: str) -> None:
    run_command(command.split())
