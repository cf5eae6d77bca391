"""Fixtures that install nodes on hosts with real systemd. Run `make prove-install` as root.

The names of the `prove_*.py` files keep them out of the test suites. The hosts install a clone of
HEAD. Many tests share one cluster, so each test uses its own keys and token names.
"""

import shutil
import sys

import pytest

pytest.register_assert_rewrite("tests.proofs.install.hosts")

from tests.proofs.install.hosts import (  # noqa: E402
    HOSTS,
    LAYOUTS,
    PACKAGES,
    RELEASE,
    assert_replicates,
    booted,
    in_parallel,
)
from tests.support.child_process import run_command, run_python  # noqa: E402


def cache_packages(revision, directory):
    """Save the wheels and the virtual environment of a revision, unless an earlier run has."""
    for name in "constraints.txt", "requirements.txt":
        (directory / name).write_text(run_command(["git", "show", f"{revision}:{name}"]).stdout)
    name = run_command(["sh", "-c", f"echo {PACKAGES}"], cwd=directory).stdout.strip()
    if not (archive := HOSTS / "wheels" / name).exists():
        pip = [sys.executable, "-m", "pip", "wheel", "--wheel-dir", archive.parent]
        run_command([*pip, "-c", "constraints.txt", "-r", "requirements.txt"], cwd=directory)
        with booted("packages", ["single"]) as [host]:
            host.run(f"git checkout {revision}; make key KEYS=/root/k; tar -cf /shared/venv .venv")
        (HOSTS / "shared/venv").rename(archive)


@pytest.fixture(scope="session")
def boot(tmp_path_factory):
    """Prepare the hosts' repository, packages and cluster key, and return `booted`."""
    shared = HOSTS / "shared"
    shutil.rmtree(shared)
    run_command(["git", "init", "--quiet", "--bare", "-b", "main", shared / "repository"])
    run_command(["git", "push", "--quiet", shared / "repository", "HEAD:refs/heads/main"])
    (shared / "cluster.keys").write_text(run_python("-m", "gossipnode", "key").stdout)
    for revision in RELEASE, "HEAD":
        cache_packages(revision, tmp_path_factory.mktemp("requirements"))
    return booted


@pytest.fixture(scope="session")
def machines(boot):
    """Boot the three hosts of `cluster`, and a spare one for each layout."""
    with boot("cluster", ["split", "split", "single", *LAYOUTS]) as hosts:
        yield hosts


@pytest.fixture(scope="session")
def cluster(machines):
    """Install a new cluster of two split nodes and a single process, with the key `secret`."""
    first, second, _ = hosts = machines[:3]
    # The third host shows that `make install` can create the virtual environment too.
    first.reuse_packages()
    second.reuse_packages()
    in_parallel(lambda host: host.install(hosts), hosts)
    assert_replicates(hosts, "installed")
    first.run("gossipnode set secret hidden --copies all")
    return hosts


@pytest.fixture(scope="module")
def loners(boot, request):
    """Install a node of each layout for one module. Each node is a cluster of its own."""
    with boot(request.path.stem, LAYOUTS) as hosts:
        in_parallel(lambda host: host.install_alone(), hosts)
        yield hosts


@pytest.fixture(params=LAYOUTS)
def layout(request):
    return request.param


@pytest.fixture
def node(cluster, layout):
    """Return a host of the cluster that has the layout."""
    return next(host for host in cluster if host.layout == layout)


@pytest.fixture
def stranger(cluster):
    """Return the host of the cluster that is never `node`."""
    return cluster[1]
