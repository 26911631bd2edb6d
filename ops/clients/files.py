"""The generated files of the package `mnemesh`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from node.http.openapi import schema
from ops.clients.blocking import blocking_calls
from ops.clients.filters import filters_source
from ops.clients.operations import api_source, methods, routes_source
from ops.clients.records import records_source
from ops.clients.repeatable import repeatable_source
from ops.clients.schemas import Types
from ops.clients.source import PACKAGE, tidy

TYPES: Final = '''\
"""The public import path of `mnemesh.generated.types`."""

from mnemesh.generated.types import *  # noqa: F403
'''


def generated_files() -> dict[Path, str]:
    """The generated files with the texts that they must have."""
    document = schema("0", 1)  # neither the version nor the dimension of vectors affects the types
    schemas = document["components"]["schemas"]
    types = Types(schemas)
    every = methods(document, types)
    sources = {
        "generated/types.py": types.source(),
        "generated/operations.py": api_source(every),
        "generated/records.py": records_source(schemas, types),
        "generated/filters.py": filters_source(schemas),
        "types.py": TYPES,
        "generated/blocking_calls.py": blocking_calls(),
        "generated/repeatable.py": repeatable_source(),
        "generated/routes.py": routes_source(document),
    }
    return {PACKAGE / name: tidy(PACKAGE / name, text) for name, text in sources.items()}
