"""The generated files of the package `mnemesh`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from node.http.openapi import schema
from ops.clients.blocking import blocking_calls
from ops.clients.operations import api_source, methods, routes_source
from ops.clients.repeatable import repeatable_source
from ops.clients.schemas import Types
from ops.clients.source import PACKAGE, tidy

ALIASES: Final = {
    "types": "types.py",
    "operations": "client/operations.py",
    "blocking_operations": "client/blocking_operations.py",
    "blocking_calls": "client/blocking_calls.py",
}
"""The modules of `mnemesh.generated` that programs import from another file."""


def generated_files() -> dict[Path, str]:
    """The generated files with the texts that they must have."""
    document = schema("0", 1)  # neither the version nor the dimension of vectors affects the types
    types = Types(document["components"]["schemas"])
    every = methods(document, types)
    sources = {
        "generated/types.py": types.source(),
        "generated/operations.py": api_source(every, is_async=True),
        "generated/blocking_operations.py": api_source(every, is_async=False),
        "generated/blocking_calls.py": blocking_calls(),
        "generated/repeatable.py": repeatable_source(),
        "generated/routes.py": routes_source(document),
    }
    for module, name in ALIASES.items():
        sources[name] = (
            f'"""The public import path of `mnemesh.generated.{module}`."""\n\n'
            f"from mnemesh.generated.{module} import *  # noqa: F403\n"
        )
    return {PACKAGE / name: tidy(PACKAGE / name, text) for name, text in sources.items()}
