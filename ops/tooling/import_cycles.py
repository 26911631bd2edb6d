"""An import-linter contract: no module imports itself, directly or through others.

The built-in `acyclic_siblings` compares whole packages. That is too strict for `node`, where a
subject's operations need `Services`, which in turn holds that subject's state.
"""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter
from typing import Any

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output


class NoCycles(Contract):
    """Fails with one cycle among the modules of `packages`."""

    packages = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool, **kwargs: Any) -> ContractCheck:
        imports = {
            module: graph.find_modules_directly_imported_by(module) - {module}
            for package in self.contract_options["packages"]
            for module in (package, *graph.find_descendants(package))
        }
        try:
            TopologicalSorter(imports).prepare()
        except CycleError as error:
            return ContractCheck(kept=False, metadata={"cycle": error.args[1][::-1]})
        return ContractCheck(kept=True)

    def render_broken_contract(self, check: ContractCheck) -> None:
        output.print_error(" -> ".join(check.metadata["cycle"]))
