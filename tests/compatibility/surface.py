"""Lists the public surface: the names, settings, commands and endpoints that the manual shows.

`vectors/surface.json` holds the surface of the last release. Regenerate it with
`python -m tests.compatibility.surface` when you change the version, or after a removal that is in
the changelog.

A surface maps each public name to its parts, such as the parameters of a function, the flags of a
command or the fields of a response. Each part maps to its default or its type, or to `None` if the
caller must provide it.
"""

import argparse
import asyncio
import inspect
import json
import os
import re
import typing
from collections.abc import Iterator
from contextlib import suppress
from enum import EnumType
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import django
from django.core.management import BaseCommand, get_commands, load_command_class

import gossip
from gossip.api.schema import document
from gossip.conf.variables import VARIABLES
from gossip.texts.http_errors import REASONS, Effect
from gossipnode.cli.main import COMMANDS, root_parser
from tests.support.docs.manual import MAKEFILES, code_blocks, text_of

type Parts = dict[str, str | None]
type Surface = dict[str, Parts]
type Names = Iterator[tuple[str, Parts]]

ROOT = Path(__file__).parents[2]
RELEASED = ROOT / "tests/compatibility/vectors/surface.json"
REFERENCE = "docs/reference/api.rst"
DIRECTIVE = re.compile(r"^\.\. (?:auto|py:)(\w+):: ([\w.]+)(\(\))?\n((?: +.*\n)*)", re.MULTILINE)
"""A directive in `REFERENCE`: its kind, name and options, with `()` if it hides the signature."""


def present() -> Surface:
    """Return the public surface of the current code. Django must already be set up."""
    kinds = (_reference, _examples, _settings, _commands, _http, _errors, _metrics, _make_targets)
    surface: Surface = {}
    for kind in kinds:
        for name, parts in kind():
            # Merge the parts, because an endpoint may appear both with and without a trailing
            # slash.
            surface[name] = parts | surface.get(name, {})
    return surface


def released() -> tuple[str, Surface]:
    """Return the version and the surface of the last release."""
    stored = json.loads(RELEASED.read_text())
    return stored["version"], stored["surface"]


def breaks(old: Surface, new: Surface) -> Iterator[str]:
    """Yield a description of each backward-incompatible change from `old` to `new`."""
    for name, before in old.items():
        if (now := new.get(name)) is None:
            yield f"{name} is gone"
            continue
        for part, was in before.items():
            if part not in now:
                yield f"{name}: {part} is gone"
            elif was not in (None, now[part]):
                yield f"{name}: {part} was {was}, and is {now[part] or 'required'}"
        for part in sorted(now.keys() - before.keys()):
            if now[part] is None:
                yield f"{name}: {part} is new and required"


def parameters(function: Any) -> Parts:
    """Return the parameters of a function or class. Positional ones are named like `0:key`."""
    parts: Parts = {"async": "yes"} if inspect.iscoroutinefunction(function) else {}
    if isinstance(function, EnumType):
        # Skip enums, because their signature depends on the Python version.
        return parts
    with suppress(ValueError):  # built-in constructors have no signature
        for place, one in enumerate(inspect.signature(function).parameters.values()):
            if one.name.startswith("_"):
                continue
            name = f"{place}:{one.name}" if one.kind <= one.POSITIONAL_OR_KEYWORD else one.name
            variadic = one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
            parts[name] = None if one.default is one.empty and not variadic else _shown(one.default)
    return parts


def _shown(default: object) -> str:
    return repr(default) if isinstance(default, int | float | str | bytes | None) else "..."


def _reference() -> Names:
    """Yield the Python names in the API reference."""
    module = ""
    for kind, name, hidden, options in DIRECTIVE.findall(text_of(REFERENCE)):
        if kind != "module":
            path = name if "." in name else f"{module}.{name}"
            members = re.findall(r"\w+", options.partition(":members:")[2])
            members += re.findall(rf"``{name}\.(\w+)``", text_of(REFERENCE))
            yield from _described(path, members, signature=not hidden)
            continue
        module = name
        for each in import_module(module).__all__ if ":members:" in options else ():
            thing = resolve_name(path := f"{module}.{each}")
            yield from _described(path, [it for it in _members(thing) if not it.startswith("_")])


def _examples() -> Names:
    """Yield the Python names that the manual's examples import, or name in a setting."""
    for page in (ROOT / "docs").rglob("*.md"):
        if page.parent.name == "internals":
            continue
        for code in code_blocks(page.read_text(), "python"):
            paths = re.findall(r'"(gossip\.\w+\.[\w.]+)"', code)
            for module, names in re.findall(r"from (gossip[\w.]*) import (.+)", code):
                paths += (f"{module}.{name}" for name in names.split(", "))
            for path in paths:
                thing = resolve_name(path)
                yield path, parameters(thing) if inspect.isfunction(thing) else {}


def _described(path: str, members: list[str], *, signature: bool = True) -> Names:
    """Yield a Python name, and those of `members` that it has."""
    thing = resolve_name(path)
    yield path, parameters(thing) if signature and _is_ours(thing) else {}
    kind = thing if inspect.isclass(thing) else type(thing)
    for name in _members(kind).intersection(members):
        member = getattr(kind, name, None)
        yield f"{path}.{name}", parameters(member) if _is_ours(member) else {}
    if issubclass(kind, Exception):
        module = import_module(path.rpartition(".")[0])
        bases = (
            it for it in kind.__mro__[1:-2] if not _is_ours(it) or hasattr(module, it.__name__)
        )
        yield f"{path} is caught as", {base.__name__: "" for base in bases}


def _is_ours(thing: object) -> bool:
    defined = inspect.isclass(thing) or inspect.isfunction(thing)
    return defined and thing.__module__.startswith("gossip")


def _members(kind: object) -> set[str]:
    """Return the names of the attributes and fields that our own code gives to a class."""
    bases = filter(_is_ours, getattr(kind, "__mro__", ()))
    return {name for base in bases for name in (*vars(base), *inspect.get_annotations(base))}


def _settings() -> Names:
    for variable in VARIABLES:
        yield f"setting {variable.name}", {"default": f"{variable.default} {variable.unit}".strip()}


def _commands() -> Names:
    for name, app in get_commands().items():
        if app == "gossip":
            parser = load_command_class(app, name).create_parser("manage.py", name)
            yield from _argparse(f"manage.py {name}", parser)
    # The other commands have the arguments of the management commands above. Of these, only record
    # whether an argument is required.
    for name, parts in _argparse("gossipnode", root_parser(COMMANDS)):
        yield name, {part: default and "" for part, default in parts.items()}


def _argparse(name: str, parser: argparse.ArgumentParser) -> Names:
    parts: Parts = {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for verb, inner in action.choices.items():
                yield from _argparse(f"{name} {verb}", inner)
        else:
            default = None if action.required and action.nargs != "*" else _shown(action.default)
            parts |= dict.fromkeys(action.option_strings or [action.dest], default)
    # Leave out Django's standard flags, which depend on the Django version.
    for flag in parts.keys() & (_flags_of_django() if "manage.py" in name else {"-h", "--help"}):
        del parts[flag]
    yield name, parts


def _flags_of_django() -> set[str]:
    actions = BaseCommand().create_parser("manage.py", "any")._actions
    return {flag for action in actions for flag in action.option_strings}


def _http() -> Names:
    openapi = document()
    schemas = openapi["components"]["schemas"]
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            name = f"{method.upper()} {path.removesuffix('/')}"
            given = operation.get("parameters", ())
            yield name, {one["name"]: None if one.get("required") else "" for one in given}
            bodies = {"request": operation.get("requestBody", {})} | operation["responses"]
            for status, body in bodies.items():
                # Skip error responses other than 404, because they all share one format.
                if status < "400" or status in {"404", "request"}:
                    for media_type, content in body.get("content", {}).items():
                        fields = _fields(content.get("schema", {}), schemas)
                        yield f"{name} {status} {media_type}", dict.fromkeys(fields, "")


def _fields(schema: Any, schemas: dict[str, Any]) -> Iterator[str]:
    """Yield the dotted path of each field. Schema names are omitted, as clients never see them."""
    if "$ref" in schema:
        schema = schemas[schema["$ref"].rpartition("/")[2]]
    for name, inner in schema.get("properties", {}).items():
        yield name
        yield from (f"{name}.{field}" for field in _fields(inner, schemas))
    nested = [schema.get("items"), schema.get("additionalProperties")]
    for inner in (*nested, *schema.get("oneOf", ()), *schema.get("allOf", ())):
        if isinstance(inner, dict):
            yield from _fields(inner, schemas)


def _errors() -> Names:
    yield "error effects", dict.fromkeys(typing.get_args(Effect), "")
    yield from ((f"error reason {name}", {"effect": it.effect}) for name, it in REASONS.items())


def _metrics() -> Names:
    from gossip.api.metrics import exposition
    from gossip.testing import memory_node

    with memory_node():
        text = asyncio.run(exposition(0.0)).decode()
    for name, kind in re.findall(r"^# TYPE (gossip\S+) (\S+)", text, re.MULTILINE):
        labelled = "".join(re.findall(rf"^{name}{{(.*)}}", text, re.MULTILINE))
        labels = dict.fromkeys(re.findall(r'(\w+)="', labelled), "label")
        yield f"metric {name}", {"type": kind} | labels


def _make_targets() -> Names:
    targets = re.findall(r"^([\w-]+):.*## ", text_of(*MAKEFILES), re.MULTILINE)
    yield "make", dict.fromkeys(targets, "")


def _record() -> None:
    os.environ["DJANGO_SETTINGS_MODULE"] = "gossipnode.settings"
    django.setup()
    # One line for each name, so that a diff is short.
    lines = (f"{json.dumps(name)}: {json.dumps(it)}" for name, it in sorted(present().items()))
    body = ",\n".join(lines)
    RELEASED.write_text(f'{{"version": "{gossip.__version__}", "surface": {{\n{body}\n}}}}\n')


if __name__ == "__main__":
    _record()
