"""Fields of a dataclass that come from environment variables.

`<PORT>` in a default stands for the value of `PORT`. An empty variable counts as unset. Quotes
around a whole value are removed, because `docker run --env-file` doesn't remove them as shells and
systemd do.
"""

import dataclasses
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from gossip.conf.cluster_key import reveals_key
from gossip.conf.parsers import AUTO, InvalidValue, Parser
from gossip.core.errors import ConfigurationError
from gossip.texts.redaction import without_secrets

_MAX_SHOWN: Final = 80
# These patterns hide a URL's credentials and query string in error messages, which may be logged.
_CREDENTIALS: Final = re.compile(r"^([a-z]+:(//)?)?.*@", re.DOTALL)
_QUERY: Final = re.compile(r"\?.*", re.DOTALL)


@dataclasses.dataclass(frozen=True)
class Variable[T_co]:
    """One environment variable."""

    name: str
    parser: Parser[T_co]
    description: str
    default: str = ""
    """The default value, written as it would be in the environment."""
    unset: str = "none"
    """If there is no default, a description of what happens when the variable is unset."""
    unit: str = ""
    secret: bool = False
    """Whether the value must be hidden in error messages and in `repr()`."""
    engine: bool = False
    """Whether all processes of a node should have the same value for this variable.

    Such a variable configures the gossip engine. Only one process runs the engine, and that
    process's value applies to the whole node.
    """
    core: bool = False
    """Whether to pass the value to the core, as the field of `Config` that has the same name.

    Milliseconds are converted to seconds. This option implies `engine`.
    """
    standalone_only: bool = False
    """Whether only a standalone node reads the variable. On a site, it belongs to the project."""
    plausible_from: int = 100
    """For a time in milliseconds, a smaller number causes a warning that it may mean seconds."""

    @property
    def shown_default(self) -> str:
        """The default as it is shown in `--help` and in the manual."""
        unit = f"(or {self.unit})" if self.default == AUTO else self.unit
        return f"`{self.default}` {unit}".strip() if self.default else self.unset

    def is_set(self, environ: Mapping[str, str]) -> bool:
        """Return whether the variable has a non-empty value in `environ`.

        For a variable whose default is `auto`, the value `auto` counts as unset.
        """
        text = text_of(environ, self.name)
        return bool(text) and not (self.default == AUTO and text == AUTO)

    def read(self, environ: Mapping[str, str], port: int | None = None) -> T_co:
        """Return the parsed value or the default. Raises `ConfigurationError` if it is invalid."""
        text = text_of(environ, self.name) or self.default.replace("<PORT>", str(port))
        if not self.secret and (reveals_key(text) or "PRIVATE KEY-----" in text):
            # Reject a secret key that was put in the wrong variable. It could pass as a node name
            # or a tag, and would then be logged and sent to all members.
            why = (
                "contains a secret key. Save the key in a file, and put that file's path in"
                f" {'GOSSIP_CLUSTER_KEYS_FILE' if reveals_key(text) else 'GOSSIP_TLS_KEY_FILE'}."
            )
            raise variable_error(self.name, None, why)
        try:
            return self.parser.parse(text)
        except InvalidValue as invalid:
            shown = None if self.secret else invalid.text
            why = "is invalid. " + (invalid.problem or f"It must be {self.parser.allowed}.")
            if self.unit == "ms":
                why += " The value is in milliseconds, so write 60000 for 60 seconds, for example."
            raise variable_error(self.name, shown, why) from None


def variable[T](name: str, parser: Parser[T], description: str, **options: Any) -> T:
    """Declare a dataclass field that is read from an environment variable.

    `options` are passed to `Variable`.
    """
    declared = Variable(name, parser, description, **options)
    field: T = dataclasses.field(repr=not declared.secret, metadata={Variable: declared})
    return field


def variables_of(cls: type) -> dict[str, Variable[Any]]:
    """Return a dictionary that maps field names to their `Variable`, in declaration order."""
    fields = dataclasses.fields(cls)
    return {field.name: field.metadata[Variable] for field in fields if Variable in field.metadata}


def text_of(environ: Mapping[str, str], name: str) -> str:
    """Return a variable's value without surrounding spaces and quotes, or "" if it is unset."""
    text = environ.get(name, "").strip()
    with suppress(UnicodeError):
        # Decode the value again as UTF-8. Under the C locale, a server that embeds Python, such as
        # uWSGI, leaves non-ASCII bytes undecoded.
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
