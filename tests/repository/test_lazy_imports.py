"""Tools such as freezegun read every attribute of every module, which resolves lazy imports.

A lazy import therefore must not fail or install Twisted's reactor, in any kind of process.
"""

import pytest

from tests.support.child_process import checkout_environment, run_python

pytestmark = pytest.mark.slow

RESOLVE = """
import sys

seen = set()
while new := {name for name in sys.modules if name.startswith("gossip")} - seen:
    for name in sorted(new):
        for attribute in dir(sys.modules[name]):
            try:
                getattr(sys.modules[name], attribute)
            except Exception as error:
                print(name, attribute, repr(error))
            if sys.modules.pop("twisted.internet.reactor", None):
                print(name, attribute, "installed the reactor")
    seen |= new
"""
SITE = """
import django
from django.conf import settings

settings.configure(INSTALLED_APPS=["gossip"])
django.setup()
import gossip.services, gossip.testing_plugin, gossip.urls
"""


@pytest.mark.parametrize(
    "program", ["import gossip.testing_plugin, gossipnode.client", SITE], ids=["no Django", "site"]
)
def test_resolving_all_lazy_imports_is_harmless(program, tmp_path):
    env = checkout_environment(GOSSIP_DATA_DIR=str(tmp_path))
    assert run_python("-c", program + RESOLVE, env=env).stdout == ""
