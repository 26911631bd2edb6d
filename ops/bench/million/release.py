"""The baseline of storing: the same batches into a node of an earlier release."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Final

import numpy as np

from ops.bench.million.fill import BATCH, WRITERS
from ops.bench.real_corpus import RealCorpus
from ops.bench.releases import export
from ops.bench.result import Timing
from ops.mesh.nodes import UP, Node, NodeFailed, compile_kernels

CLIENT: Final = Path(__file__).with_name("release_client.py")


def store_in_release(folder: Path, release: str, corpus: RealCorpus, rows: int) -> Timing:
    """Time the first rows of a corpus on a new node below a folder.

    `release` is a commit, or the folder of a checkout, whose `.venv` is used if it has one.
    """
    checkout = (
        Path(release).resolve() if Path(release).is_dir() else export(release, folder / "release")
    )
    python = checkout / ".venv" / "bin" / "python"
    program = (str(python), *UP[1:]) if python.exists() else UP
    compile_kernels(checkout, program[0])
    config = {"network": {"port": 0}}
    node = Node("R", folder / "R", folder / "R.log", 0, config, program=program, root=checkout)
    node.write_config()
    np.save(folder / "vectors.npy", corpus.vectors[:rows].astype("<f4"))
    try:
        node.start()
        done = subprocess.run(
            [program[0], "-P", CLIENT, node.workspace, folder / "vectors.npy"],
            input=json.dumps([corpus.texts[:rows], BATCH, WRITERS]),
            env=node.environment(),
            capture_output=True,
            text=True,
            check=False,
        )
        node.stop()
    finally:
        node.kill()
    if done.returncode:
        raise NodeFailed(f"the client of {release} failed: {done.stderr[-300:]}")
    latencies, seconds = json.loads(done.stdout)
    return Timing(tuple(latencies), seconds, rows / len(latencies))
