"""Fixtures that install nodes on hosts with real systemd. Run `make prove-install` as root.

The names of the `prove_*.py` files keep them out of the test suites. The hosts install a clone of
HEAD. The tests share one cluster, so each test uses its own keys and token names.
"""

import shutil
import sys

import pytest

pytest.register_assert_rewrite("tests.long.install.hosts")

from tests.long.install.hosts import (  # noqa: E402
    HOSTS,
    KEYS,
    LAYOUTS,
    RELEASE,
    assert_replicates,
    booted,
    in_parallel,
)
from tests.support.child_process import run_command  # noqa: E402


@pytest.fixture(scope="session")
def boot(tmp_path_factory):
    """Prepare the repository and the wheels for the hosts, and return `booted`."""
    directory, shared = tmp_path_factory.mktemp("requirements"), HOSTS / "shared"
    for revision in RELEASE, "HEAD":
        for name in "constraints.txt", "requirements.txt":
            (directory / name).write_text(run_command(["git", "show", f"{revision}:{name}"]).stdout)
        pip = [sys.executable, "-m", "pip", "wheel", "--wheel-dir", HOSTS / "wheels"]
        run_command([*pip, "-c", "constraints.txt", "-r", "requirements.txt"], cwd=directory)
    shutil.rmtree(shared)
    run_command(["git", "init", "--quiet", "--bare", "-b", "main", shared / "repository"])
    run_command(["git", "push", "--quiet", shared / "repository", "HEAD:refs/heads/main"])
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
    first.run(f"make key KEYS={KEYS}; tar -cf /shared/venv.tar .venv")
    # The third host shows that `make install` can create the virtual environment too.
    second.reuse_packages()
    in_parallel(lambda host: host.install(hosts), hosts)
    assert_replicates(hosts, "installed")
    first.run("gossipnode set secret hidden --copies all")
    return hosts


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
