"""mem0 without inference or telemetry, in the benchmark's process, on its pgvector store."""

from __future__ import annotations

import hashlib
import logging
import os
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from ops.bench.baselines import import_baseline
from ops.bench.peer_postgres import BUILD_MEMORY, conninfo
from ops.bench.peers.contender import (
    MOST_CLIENTS,
    Contender,
    Material,
    search_in_threads,
    store_in_threads,
)
from ops.bench.real_corpus import TOP

NAME: Final = "mem0"
OWNER: Final = {"agent_id": "bench"}


class _Embedder:
    """The node's model behind mem0's interface."""

    def __init__(self, material: Material) -> None:
        self._material = material

    def embed(self, text: str, memory_action: str | None = None) -> list[float]:
        return list(self._material.embed([text])[0].tolist())


@contextmanager
def open_mem0(sockets: Path, material: Material) -> Iterator[Contender]:
    """A filled collection. Raises BaselineMissing."""
    os.environ |= {"MEM0_TELEMETRY": "False", "MEM0_DIR": str(material.folder / "mem0")}
    mem0 = import_baseline("mem0", "mem0ai")
    logging.getLogger("mem0").setLevel(logging.ERROR)
    never_called = {"provider": "openai", "config": {"api_key": "none"}}
    store_settings = {
        "connection_string": conninfo(sockets),
        "collection_name": NAME,
        "embedding_model_dims": material.dimension,
        "hnsw": True,
        "minconn": MOST_CLIENTS,
        "maxconn": MOST_CLIENTS,
    }
    memory = mem0.Memory.from_config(
        {
            "vector_store": {"provider": "pgvector", "config": store_settings},
            "embedder": never_called,
            "llm": never_called,
            "history_db_path": str(material.folder / "mem0-history.db"),
        }
    )
    memory.embedding_model = _Embedder(material)

    def search(question: str) -> list[str]:
        found = memory.search(question, top_k=TOP, filters=OWNER)
        return [hit["memory"] for hit in found["results"]]

    def store(texts: Sequence[str]) -> None:
        memory.add([{"role": "user", "content": text} for text in texts], infer=False, **OWNER)

    try:
        memory.vector_store.create_col()
        with memory.vector_store.connection_pool.connection() as connection:
            _load(connection, material)
        yield Contender(
            hybrid={NAME: search_in_threads(search)}, store={NAME: store_in_threads(store)}
        )
    finally:
        memory.vector_store.connection_pool.close()


def _load(connection: Any, material: Material) -> None:
    """COPY the rows that `add` would write, then build mem0's own indexes again."""
    indexes = connection.execute(
        "SELECT indexname, indexdef FROM pg_indexes WHERE tablename = 'mem0'"
        " AND indexname <> 'mem0_pkey'"
    ).fetchall()
    for name, _ in indexes:
        connection.execute(f"DROP INDEX {name}")
    now = datetime.now(UTC).isoformat()
    common = OWNER | {"role": "user", "created_at": now, "updated_at": now}
    vectors = import_baseline("pgvector.psycopg", "pgvector")
    vectors.register_vector(connection)
    with connection.cursor().copy("COPY mem0 FROM STDIN WITH (FORMAT BINARY)") as copy:
        copy.set_types(["uuid", "vector", "jsonb"])
        for text, vector in zip(material.texts, material.vectors, strict=True):
            digest = hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()
            payload = common | {"data": text, "text_lemmatized": text, "hash": digest}
            copy.write_row((uuid.uuid4(), vector, payload))
    connection.execute(f"SET LOCAL maintenance_work_mem = '{BUILD_MEMORY}'")
    for _, definition in indexes:
        connection.execute(definition)
    connection.execute("ANALYZE mem0")
