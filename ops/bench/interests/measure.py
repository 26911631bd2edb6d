"""`ops/dev bench interests FOLDER`: delivery by meaning against labels, on real nodes."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console

from node.cli.model_choice import choose_model
from node.process.workspace import Workspace
from ops.bench.bench_node import on_a_node
from ops.bench.interests import hearing, members, subjects
from ops.bench.result import Result

BUNDLED, MINILM = "bundled", "minilm"
PARTS: Final = ("watch", "mesh")
MESH_SET: Final = "packages"
"""The set that a mesh uses if it exists. Its subjects have the most in common."""
CEILING: Final = 10_000


def run(
    console: Console,
    folders: Sequence[str] = (),
    without: Sequence[str] = (),
    part: str | None = None,
    size: int = 10,
) -> int:
    """Run the benchmark on `size` subjects of each set in the folder; returns the exit code."""
    if set(without) - {BUNDLED, MINILM}:
        raise SystemExit(f"--without takes only {BUNDLED} and {MINILM}")
    if part not in (None, *PARTS):
        raise SystemExit(f"--part takes one of {', '.join(PARTS)}")
    if not folders or not (Path(folders[0]) / subjects.FILE).is_file():
        console.print(f"name a folder with {subjects.FILE}; docs/performance.md has its format")
        return 2
    sets = subjects.load(Path(folders[0]), size)
    code = 0
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        for model in (each for each in (BUNDLED, MINILM) if each not in without):
            embedding = {}
            if model == MINILM:
                folder = choose_model(Workspace(Path(scratch)), MINILM).folder
                embedding = {"provider": "onnx", "model": str(folder)}
            if part != "mesh":
                measure = partial(hearing.measure, model, sets)
                code |= on_a_node("interests", "", CEILING, measure, console, embedding=embedding)
            if part != "watch":
                result = Result("interests")
                of_mesh = sets.get(MESH_SET) or next(iter(sets.values()))
                members.measure(model, embedding, of_mesh, result, console)
                result.show(console, "")
                code |= not result.ok
    return code
