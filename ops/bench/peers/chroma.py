"""A Chroma server, started for the benchmark, and a client for each thread."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from queue import LifoQueue
from typing import Any, Final

from ops.bench.baselines import BaselineMissing, import_baseline
from ops.bench.peers.contender import MOST_CLIENTS, Contender, Material, search_in_threads
from ops.bench.real_corpus import TOP
from ops.mesh.nodes import free_port

NAME: Final = "Chroma"
START_S: Final = 60.0
BATCH: Final = 5_000
_PROGRAM: Final = "from chromadb.cli.cli import app; app()"


@contextmanager
def open_chroma(material: Material, ef: int) -> Iterator[Contender]:
    """A filled collection whose searches use `ef` candidates. Raises BaselineMissing."""
    chromadb = import_baseline("chromadb", "chromadb")
    folder, port = material.folder, free_port()
    place = ["--host", "127.0.0.1", "--port", str(port), "--path", str(folder / "chroma")]
    with (folder / "chroma.log").open("wb") as log:
        command = [sys.executable, "-c", _PROGRAM, "run", *place]
        server = subprocess.Popen(command, stdout=log, stderr=log, cwd=folder)
    settings = chromadb.Settings(anonymized_telemetry=False)

    def connect() -> Any:
        return chromadb.HttpClient(host="127.0.0.1", port=port, settings=settings)

    idle: LifoQueue[Any] = LifoQueue()

    def search(question: str) -> list[str]:
        collection = idle.get()
        try:
            found = collection.query(material.embed([question]), n_results=TOP)
        finally:
            idle.put(collection)
        return list(found["documents"][0])

    try:
        _fill(_await(server, connect), material, ef)
        for _ in range(MOST_CLIENTS):
            idle.put(connect().get_collection("bench"))
        yield Contender(vector={NAME: search_in_threads(search)})
    finally:
        server.kill()
        server.wait()


def _fill(client: Any, material: Material, ef: int) -> None:
    index = {"space": "ip", "ef_search": ef, "max_neighbors": 16}
    collection = client.create_collection("bench", configuration={"hnsw": index})
    for start in range(0, len(material.texts), BATCH):
        texts = list(material.texts[start : start + BATCH])
        ids = [str(start + place) for place in range(len(texts))]
        collection.add(ids, material.vectors[start : start + BATCH], documents=texts)


def _await(server: subprocess.Popen[bytes], connect: Callable[[], Any]) -> Any:
    deadline, reason = time.monotonic() + START_S, "it exited"
    while time.monotonic() < deadline and server.poll() is None:
        try:
            return connect()
        except ValueError as error:  # how the client reports that it cannot connect
            reason = str(error)
            time.sleep(0.2)
    raise BaselineMissing(f"its server did not start: {reason}")
