"""Fuzzes the import readers. An input's first byte selects the file name; the rest is the file."""

from __future__ import annotations

import json
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from node.importing.parsers.formats import FORMATS
from node.importing.sources import ImportItem, read_items
from ops.tooling.samples import WRITERS, sample

NAMES: Final = tuple(WRITERS)
_ROOT: Final = Path(__file__).parents[2]
_TEXTS: Final = (
    "The gate opens at six.",
    "Ann has the key:",
    "Tea is at 4",
    "Rain, then sun",
    "No",
)
_FOLDER: Final = TemporaryDirectory(prefix="mnemesh-fuzz-")

for _format in FORMATS.values():  # now, while imports are instrumented
    import_module(f"node.importing.parsers.{_format.module}")


def seeds() -> Iterator[bytes]:
    """A sample of every format, and the beginnings of the project's own pages."""
    for number, name in enumerate(NAMES):
        yield bytes([number]) + sample(name, _TEXTS)
    pages = {
        "notes.md": _ROOT.glob("docs/guides/*/*.md"),
        "page.html": _ROOT.glob("node/web/*.html"),
    }
    for name, files in pages.items():
        for file in sorted(files):
            yield bytes([NAMES.index(name)]) + file.read_bytes()[:2_000]


def run_one(data: bytes) -> None:
    """Read a file; every item must be one that can be sent to a node."""
    if data:
        file = Path(_FOLDER.name, NAMES[data[0] % len(NAMES)])
        file.write_bytes(data[1:])
        for entry in read_items(file, {"tags": ["fuzz"]}):
            if isinstance(entry, ImportItem):
                assert entry.body["content"].strip()
                json.dumps(entry.body, ensure_ascii=False, allow_nan=False).encode()
