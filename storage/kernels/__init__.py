"""The compiled loops of the search. Each module is Cython, which `hatch_build.py` compiles.

Start with `tables.py` for the data and `search.py` for the steps. The `.pxd` file beside a module
has its C types. A function that always returns 0 does so because Cython reports an exception as -1.

Python would run the source of a module whose extension is missing, slowly and with other
arithmetic, so the package cannot be imported without its extensions.

A program that is started in a clone imports the clone's sources, also after `pip install .` has
compiled them into a virtual environment. The installed extensions are then used, provided that they
were built from the same sources.
"""

from __future__ import annotations

import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path


def _sources(folder: Path) -> list[Path]:
    files = folder.glob("[!._]*")
    return [file for file in files if file.suffix in (".py", ".pxd", ".h")]


def _is_compiled(folder: Path) -> bool:
    modules = [file for file in _sources(folder) if file.suffix == ".py"]
    return all(module.with_suffix(EXTENSION_SUFFIXES[0]).exists() for module in modules)


def _contents(folder: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in _sources(folder)}


def _folder_of_extensions(own: Path) -> Path:
    if _is_compiled(own):
        return own
    for entry in sys.path:
        installed = Path(entry, "storage", "kernels")
        if _contents(installed) == _contents(own) and _is_compiled(installed):
            return installed
    raise ImportError(
        f"{own} is not compiled for this Python, and no installed mnemesh has the same kernels: "
        f"run `pip install --no-deps .` in {own.parents[1]}"
    )


__path__[:] = [str(_folder_of_extensions(Path(__file__).parent))]
