"""A request whose headers are cheap to look up: Django's take a tenth of the time of a write."""

from collections.abc import Iterator, Mapping
from typing import Any

from django.core.handlers.asgi import ASGIRequest
from django.utils.functional import cached_property

_UNPREFIXED = ("CONTENT_TYPE", "CONTENT_LENGTH")


class _Headers(Mapping[str, str]):
    """The headers in `META`, by names in any case."""

    def __init__(self, meta: dict[str, Any]) -> None:
        self._by_name: dict[str, str] = {
            name.removeprefix("HTTP_").replace("_", "-").lower(): value
            for name, value in meta.items()
            if name[:5] == "HTTP_" or name in _UNPREFIXED
        }

    def __getitem__(self, name: str) -> str:
        return self._by_name[name.lower()]

    def __iter__(self) -> Iterator[str]:
        return iter(self._by_name)

    def __len__(self) -> int:
        return len(self._by_name)

    # Those of `Mapping` raise and catch an exception for each header that is absent.

    def __contains__(self, name: Any) -> bool:
        return name.lower() in self._by_name

    def get(self, name: str, default: Any = None) -> Any:
        return self._by_name.get(name.lower(), default)


class ApiRequest(ASGIRequest):
    """A request of `ApiHandler`."""

    @cached_property
    def headers(self) -> Mapping[str, str]:  # type: ignore[override]
        """The headers, which Django has read into `META`."""
        return _Headers(self.META)
