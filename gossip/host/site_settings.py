"""Builds the settings of a node that is installed in the user's Django project (a site).

The `GOSSIP` dictionary in the site's settings overrides environment variables. For `HOST` and
`PORT`, the address of a `runserver` or `daphne` command overrides both.
`docs/reference/settings.md` describes each setting.

The app adds a database called `gossip`, a database router and a template tag library to the site.
With django-dbbackup, name the database when you restore it: `dbrestore --database default`. With
django-tenants, tests can't use the `gossip` database, so don't set `databases = "__all__"` on a
test case. If the site has its own `templatetags/gossip.py`, rename that file, because
`{% load gossip %}` may load the app's library instead.
"""

import os
from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from django.core.exceptions import ImproperlyConfigured

from gossip.conf import ALIAS, NodeSettings, data_dir, load_given
from gossip.conf.variables import STANDALONE_ONLY, VARIABLES
from gossip.core.errors import ConfigurationError
from gossip.host.launch import launch

PORT: Final = "8000"
"""The default port of a site, which is the same as that of `runserver`, Daphne and uvicorn."""


def node_settings(settings: Any) -> NodeSettings:
    """Return the node's settings for these Django settings. Raises `ImproperlyConfigured`."""
    server = launch()
    node = _load(settings, server.address)
    if server.command != "runserver":
        return node
    if not any(app.partition(".")[0] == "daphne" for app in settings.INSTALLED_APPS):
        # Use the same data directory as the other `manage.py` commands, whatever the port of
        # `runserver`. Without Daphne, `runserver` can't serve WebSockets, so it can't be a separate
        # node with its own directory.
        return data_dir.borrow(node, _load(settings, _without(server.address, {"PORT"})).data_dir)
    if not server.typed:
        data_dir.warn_of_ignored_port(node, _load(settings, {}))
    return node


def _load(settings: Any, address: Mapping[str, str]) -> NodeSettings:
    given = getattr(settings, "GOSSIP", {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(
            f"GOSSIP must be a dictionary, not {type(given).__name__}. For example, write"
            f' GOSSIP = {{"GOSSIP_FANOUT": 3}}.'
        )
    if standalone_only := STANDALONE_ONLY & given.keys():
        raise ImproperlyConfigured(
            f"GOSSIP: {min(standalone_only)} applies only to a standalone node. Remove it from the"
            " GOSSIP dictionary. A site uses its own DATABASES, SECRET_KEY and users instead."
        )
    environ = _without(os.environ, STANDALONE_ONLY)
    # The address that the running command listens on overrides the settings.
    environ |= address
    given = _without(given, address)
    ignored = tuple(_invalid_generic_names(_without(environ, given)))
    environ = {"PORT": PORT} | _without(environ, ignored)
    try:
        node = load_given(given, environ, Path(getattr(settings, "BASE_DIR", "")).absolute())
    except ConfigurationError as error:
        raise ImproperlyConfigured(f"GOSSIP: {error}") from None
    misplaced = tuple(
        f"{variable.name} is ignored as a top-level setting. Move it into the GOSSIP dictionary."
        for variable in VARIABLES
        if variable.name.startswith("GOSSIP_") and hasattr(settings, variable.name)
    )
    warnings = (*node.warnings, *misplaced)
    return replace(
        node,
        embedded=True,
        database_alias=ALIAS,
        ignored=ignored,
        knows_host="HOST" not in ignored,
        in_site_server=launch().command not in {"runserver", "rungossip"},
        warnings=warnings,
    )


def _invalid_generic_names(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield the names of generic environment variables, such as `HOST`, that have invalid values.

    A name is generic if it doesn't start with `GOSSIP_`. The node ignores such a value, because the
    project probably uses the variable for its own purposes.
    """
    for variable in VARIABLES:
        if variable.name in environ and not variable.name.startswith("GOSSIP_"):
            try:
                variable.read(environ, int(PORT))
            except ConfigurationError:
                yield variable.name


def _without[T](variables: Mapping[str, T], names: Container[str]) -> dict[str, T]:
    return {name: value for name, value in variables.items() if name not in names}
