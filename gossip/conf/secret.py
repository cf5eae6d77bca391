"""Provides Django's `SECRET_KEY`, which is either configured or generated once and saved."""

import secrets

from gossip.conf import NodeSettings
from gossip.core.errors import ConfigurationError
from gossip.stores.files import NOT_UTF8, create_once, decoded

FILE_NAME = "secret_key"


def secret_key(settings: NodeSettings) -> str:
    """Return `DJANGO_SECRET_KEY`, or else the key that is saved in the data directory.

    If there is no saved key, one is generated and saved. This never creates the data directory:
    without one, a command such as `check` gets a temporary key. Raises `ConfigurationError` if the
    key file is unusable.
    """
    if settings.secret_key is not None:
        return settings.secret_key
    path = settings.data_dir / FILE_NAME
    try:
        if not path.exists():
            made = secrets.token_urlsafe(37)
            if not settings.data_dir.is_dir():
                return made
            create_once(path, f"{made}\n".encode())
        key = decoded(path.read_bytes()).strip()
    except OSError as error:
        raise ConfigurationError(
            f"Can't read or create {path}, which stores Django's secret key ({error.strerror})."
            " Give the user who runs the node access to the data directory and that file."
        ) from error
    except UnicodeError:
        raise ConfigurationError(f"Django's secret key in {path} {NOT_UTF8}") from None
    if not key:
        raise ConfigurationError(
            f"{path} is empty, but should contain Django's secret key. Delete the file, and the"
            " node will generate a new key."
        )
    return key
