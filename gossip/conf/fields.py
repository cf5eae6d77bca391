"""Fields of a dataclass that come from environment variables.

`<PORT>` in a default stands for the value of `PORT`. A variable that is empty counts as not set.
Quotes around a whole value are removed: shells and systemd do so too, but `docker run --env-file`
passes them on.
"""

import dataclasses
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, Generic, TypeVar

from gossip.conf.cluster_key import reveals_key
from gossip.conf.parsers import AUTO, InvalidValue, Parser
from gossip.core.errors import ConfigurationError
from gossip.utils.secrecy import without_secrets

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

_MAX_SHOWN: Final = 200
# Credentials and queries of URLs must not get into a message that ends up in a log.
_CREDENTIALS: Final = re.compile(r"^([a-z]+:(//)?)?.*@", re.DOTALL)
_QUERY: Final = re.compile(r"\?.*", re.DOTALL)


@dataclasses.dataclass(frozen=True)
class Variable(Generic[T_co]):
    """One environment variable."""

    name: str
    parser: Parser[T_co]
    description: str
    default: str = ""
    """As it would be written in the environment."""
    unset: str = "none"
    """What applies without a value, in words, if there is no default."""
    unit: str = ""
    secret: bool = False
    """Its value is never shown."""
    engine: bool = False
    """Whether the process that runs the node applies it for all, so that all need one value."""

    @property
    def shown_default(self) -> str:
        """What applies if the variable is not set, as text for people."""
        unit = f"(or {self.unit})" if self.default == AUTO else self.unit
        return f"`{self.default}` {unit}".strip() if self.default else self.unset

    def is_set(self, environ: Mapping[str, str]) -> bool:
        """Return whether the variable has a value. A default of `auto` doesn't count as one."""
        text = text_of(environ, self.name)
        return bool(text) and not (self.default == AUTO and text == AUTO)

    def read(self, environ: Mapping[str, str], port: int | None = None) -> T_co:
        """Return its value or its default. Raises `ConfigurationError`."""
        text = text_of(environ, self.name) or self.default.replace("<PORT>", str(port))
        if not self.secret and (reveals_key(text) or "PRIVATE KEY-----" in text):
            # A key would be a valid node name or tag, and would then reach logs and all members.
            raise variable_error(self.name, None, "contains a key, which belongs in a file")
        try:
            return self.parser.parse(text)
        except InvalidValue as invalid:
            shown = None if self.secret else invalid.text
            raise variable_error(self.name, shown, f"must be {self.parser.allowed}") from None


def variable(name: str, parser: Parser[T], description: str, **options: Any) -> T:
    """Declare a field that has the value of a variable; `options` are those of `Variable`."""
    declared = Variable(name, parser, description, **options)
    field: T = dataclasses.field(repr=not declared.secret, metadata={Variable: declared})
    return field


def variables_of(cls: type) -> dict[str, Variable[Any]]:
    """Return the variables of a dataclass by the names of their fields, in order."""
    fields = dataclasses.fields(cls)
    return {field.name: field.metadata[Variable] for field in fields if Variable in field.metadata}


def text_of(environ: Mapping[str, str], name: str) -> str:
    """Return the text of a variable; empty if it is not set."""
    text = environ.get(name, "").strip()
    with suppress(UnicodeError):
        # A server that embeds Python, such as uWSGI, decodes no UTF-8 under the C locale.
        text = text.encode(errors="surrogateescape").decode()
    quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'"
    return text[1:-1].strip() if quoted else text


def variable_error(name: str, text: str | None, why: str) -> ConfigurationError:
    """Return a one-line error with the name, the value unless it is None, and the reason."""
    if text is None:
        return ConfigurationError(f"{name} {why}")
    harmless = without_secrets(_QUERY.sub("?***", _CREDENTIALS.sub(r"\1***@", text)))
    shown = harmless if len(harmless) <= _MAX_SHOWN else harmless[:_MAX_SHOWN] + "…"
    return ConfigurationError(f"{name}={shown!r} {why}")
