"""A PostgreSQL server for the programs that a benchmark compares with.

It uses the node's binaries and durability, but more memory and connections than the node's server,
so that the comparison is fair.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT, run_embedded
from storage.settings import EmbeddedSettings

SETTINGS = EmbeddedSettings(shared_buffers_mb=256, max_wal_mb=1024, max_connections=48)
FOLDER = "peer"
BUILD_MEMORY = "1GB"
"""More than an HNSW graph needs; with less, pgvector builds the index by single inserts."""


def conninfo(sockets: Path) -> str:
    """The libpq connection string of the server."""
    return f"host={sockets} port={PORT} user={ROLE} dbname={DATABASE}"


@contextmanager
def baseline_server(folder: Path) -> Iterator[Path]:
    """Run the server for the `with` block; yields the folder of its socket."""
    place = folder / FOLDER
    with run_embedded(place / "pg", place / "postgresql.log", SETTINGS) as server:
        yield Path(server.connect_kwargs["host"])
