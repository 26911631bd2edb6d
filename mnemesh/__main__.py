"""The `mnemesh` command, also as `python -m mnemesh`.

The server's packages have common names. A user's own `node.py` or `storage/` in the working
directory or on PYTHONPATH would be imported in their place, so they are loaded from this
installation explicitly. This file also runs as a script, which is how a node is started in the
background.
"""

from __future__ import annotations

import sys

# `python -m` puts the working directory first, where any file could shadow a dependency.
if __name__ == "__main__" and not sys.flags.safe_path:
    del sys.path[0]

from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

PACKAGES = ("mnemesh", "node", "gossip", "erasure", "storage")
HOME = str(Path(__file__).resolve().parents[1])


class _OwnPackages:
    """Finds the packages of mnemesh beside this one, whatever `sys.path` holds."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [HOME]) if name in PACKAGES else None


def main() -> None:
    """Run the command line program."""
    sys.meta_path.insert(0, _OwnPackages())
    if HOME not in sys.path:  # `pip install --target` puts the dependencies there too
        sys.path.append(HOME)
    if fault := import_module("mnemesh.installation").server_fault("the command line"):
        sys.exit(f"Error: {fault}")
    import_module("node.cli.main").main()


if __name__ == "__main__":
    main()
