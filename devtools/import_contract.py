"""A contract for import-linter that lists what each package may import.

The built-in contracts list what is forbidden instead, which would take one for each package.
"""

from collections.abc import Iterable
from typing import Any, cast

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output


class MayImport(Contract):
    """Allows a package to import only the packages in its row, such as `sim: core`.

    A package here is a direct child of `gossip` or `gossipnode`, which may also be a module.
    The standalone project's own modules have no rows, because users add their code to them.
    """

    rows = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool, **kwargs: Any) -> ContractCheck:  # noqa: ARG002
        rows = (row.split(":") for row in cast("Iterable[str]", self.rows))
        allowed = {name: names.split() for name, names in rows}
        broken = [
            f"{importer} -> {imported}"
            for importer in sorted(graph.modules)
            if _package(importer) in allowed or not importer.startswith("gossipnode")
            for imported in sorted(graph.find_modules_directly_imported_by(importer))
            if imported.startswith(("gossip.", "gossipnode"))
            and _package(imported) not in {_package(importer), "version"}
            and _package(imported) not in allowed.get(_package(importer), ())
        ]
        return ContractCheck(kept=not broken, metadata={"imports": broken})

    def render_broken_contract(self, check: ContractCheck) -> None:
        output.print_error("\n".join(check.metadata["imports"]))


def _package(module: str) -> str:
    return ".".join(module.split(".")[:2]).removeprefix("gossip.")
