"""The compiled loops of the search. Each module is Cython, which `hatch_build.py` compiles.

Python would run the source of a module whose extension is missing, slowly and with other
arithmetic, so the package cannot be imported then.
"""

from __future__ import annotations

from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path


def _require_extensions(folder: Path) -> None:
    for source in folder.glob("[!.]*.py"):
        if source.stem != "__init__" and not source.with_suffix(EXTENSION_SUFFIXES[0]).exists():
            raise ImportError(
                f"{source} is not compiled for this Python: install mnemesh with pip, "
                "or run `python hatch_build.py` in its checkout"
            )


_require_extensions(Path(__file__).parent)
