"""The baseline of storing: the same batches into a node of an earlier release."""

from __future__ import annotations

import subprocess
from functools import partial
from pathlib import Path

from ops.bench.million.fill import Filler
from ops.bench.port_clients import drive
from ops.bench.real_corpus import RealCorpus
from ops.bench.result import Timing
from ops.mesh.nodes import ROOT, UP, Node, NodeFailed


def store_in_release(folder: Path, release: str, corpus: RealCorpus, rows: int) -> Timing:
    """Time the first rows of a corpus on a new node below a folder.

    `release` is a commit, or the folder of a checkout, whose `.venv` is used if it has one.
    """
    checkout = Path(release).resolve() if Path(release).is_dir() else _export(release, folder)
    python = checkout / ".venv" / "bin" / "python"
    program = (str(python), *UP[1:]) if python.exists() else UP
    config = {"network": {"port": 0}}
    node = Node("R", folder / "R", folder / "R.log", 0, config, program=program, root=checkout)
    node.write_config()
    try:
        node.start()
        filler = Filler(node, corpus.texts, corpus.vectors)
        stored = drive(node.workspace, partial(filler.store, 0, rows))
        node.stop()
    finally:
        node.kill()
    return stored


def _export(commit: str, folder: Path) -> Path:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise NodeFailed(f"{commit} is neither a folder nor a commit of this repository")
    (folder / "release").mkdir()
    subprocess.run(["tar", "-x"], cwd=folder / "release", input=archive.stdout, check=True)
    return folder / "release"
