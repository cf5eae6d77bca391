"""The old import path of `gossip.conf.variables`, kept for backward compatibility."""

from gossip.conf.variables import VARIABLES, describe_variables
from gossip.core.errors import ConfigurationError

__all__ = ["VARIABLES", "ConfigurationError", "describe_variables"]
