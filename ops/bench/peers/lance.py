"""LanceDB's hybrid search, in the benchmark's process, with its default rank fusion."""

from __future__ import annotations

import importlib
import os
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from ops.bench.baselines import import_baseline
from ops.bench.peers.contender import Contender, Material, search_in_threads, store_in_threads
from ops.bench.real_corpus import TOP
from ops.bench.synthetic import Vectors

NAME: Final = "LanceDB"


def fill_lance(material: Material) -> Contender:
    """A table with an HNSW and a full-text index. Raises BaselineMissing."""
    lancedb = import_baseline("lancedb", "lancedb")
    index = importlib.import_module("lancedb.index")
    folder = material.folder / "lance"
    table = lancedb.connect(folder).create_table("texts", _rows(material.texts, material.vectors))
    table.create_index("vector", config=index.HnswSq(distance_type="dot", ef_construction=64))
    table.create_index("text", config=index.FTS())
    flusher = _Flusher(folder / "texts.lance")
    flusher.flush()

    def search(question: str) -> list[str]:
        query = table.search(query_type="hybrid").vector(material.embed([question])[0])
        found = query.text(question).distance_type("dot").limit(TOP).to_arrow()
        return list(found["text"].to_pylist())

    def store(texts: Sequence[str]) -> None:
        table.add(_rows(texts, material.embed(texts)))
        flusher.flush()

    return Contender(
        hybrid={NAME: search_in_threads(search)}, store={NAME: store_in_threads(store)}
    )


def _rows(texts: Sequence[str], vectors: Vectors) -> Any:
    arrow = importlib.import_module("pyarrow")
    column = arrow.FixedSizeListArray.from_arrays(arrow.array(vectors.ravel()), vectors.shape[1])
    return arrow.table({"text": list(texts), "vector": column})


class _Flusher:
    """Flushes a table's new files to disk, so that its writes are as durable as the others'."""

    def __init__(self, table: Path) -> None:
        self._folders = [table / "data", table / "_versions"]
        self._flushed: set[Path] = set()
        self._lock = threading.Lock()

    def flush(self) -> None:
        with self._lock:
            for folder in self._folders:
                files = {
                    each for each in folder.iterdir() if each.suffix in (".lance", ".manifest")
                }
                if new := files - self._flushed:
                    for path in (*new, folder):
                        descriptor = os.open(path, os.O_RDONLY)
                        try:
                            os.fsync(descriptor)
                        finally:
                            os.close(descriptor)
                    self._flushed |= new
