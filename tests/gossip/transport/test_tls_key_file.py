"""The error for a server key file that can't be read."""

import pytest

from gossip.core.errors import ConfigurationError
from gossip.transport.tls import server_tls
from tests.support.servers.certificate import certified


def test_missing_key_file_error_includes_setting(tmp_path):
    certificate = certified("node.example", tmp_path)
    with pytest.raises(ConfigurationError, match=r"GOSSIP_TLS_KEY_FILE.*missing\.key"):
        server_tls(certificate, tmp_path / "missing.key")
