"""A site may keep what `gossip.services` returns in a cache or a queue during an upgrade."""

import pytest

from tests.support.child_process import ROOT, clean_environment, run_python
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout

pytestmark = pytest.mark.full

DUMP = """
import pickle, sys, django
django.setup()
from gossip import services, testing

with testing.memory_node() as node:
    node.set_member("other", "suspected")
    values = [services.set("k", [1], ttl=60), services.get("k"), services.members()]
    values += [services.health(), services.overview(), services.vitals(), services.history()]
    values += [services.AtVersion(3), services.Write("k", 1)]
    try:
        services.set("k", 2, only_if=services.Absent())
    except services.WriteRefused as error:
        values.append(error)
with open(sys.argv[1], "wb") as file:
    pickle.dump(values, file)
"""
LOAD = """
import pickle, sys, django
django.setup()
with open(sys.argv[1], "rb") as file:
    _, entry, [member], *_, error = pickle.load(file)
print(entry.data, member.node_id, member.status, error.reason)
"""


@pytest.mark.parametrize("is_upgrade", [True, False], ids=["old to new", "new to old"])
def test_pickles_load_in_neighbouring_release(tmp_path, is_upgrade):
    old, file = checkout(tmp_path / "code", NEWEST_RELEASE), tmp_path / "pickles"
    writer, reader = (old, ROOT) if is_upgrade else (ROOT, old)
    env = clean_environment(
        DJANGO_SETTINGS_MODULE="gossipnode.settings", GOSSIP_DATA_DIR=str(tmp_path / "data")
    )
    run_python("-c", DUMP, file, cwd=writer, env=env)
    assert (
        run_python("-c", LOAD, file, cwd=reader, env=env).stdout
        == "[1] other suspected condition\n"
    )
