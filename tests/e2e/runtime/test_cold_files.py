"""The files of the cold index survive SIGKILL at any moment, and a full disk."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from ops.mesh.nodes import ROOT
from storage.cold.files import MANIFEST
from tests.support.cold_writer import BATCH, ROUNDS, has_traces, held, opened
from tests.support.namespaces import ORDINARY_USER

pytestmark = pytest.mark.e2e

PROGRAM = (sys.executable, "-m", "tests.support.cold_writer")
STEP = int(os.environ.get("COLD_KILL_STEP", "101"))
"""Lines of code between two kills; 1 tries every line."""


def run(*command: str | Path) -> None:
    environment = os.environ | {"OPENBLAS_NUM_THREADS": "1"}  # no threads, since it forks
    done = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-3000:]


def test_a_killed_writer_leaves_what_its_manifest_claims_and_nothing_erased(tmp_path: Path) -> None:
    run(*PROGRAM, "write", tmp_path, str(STEP))
    folders = [each for each in tmp_path.iterdir() if each.is_dir()]
    assert len(folders) > 30
    for folder in folders:
        saved, erased = (len([*tmp_path.glob(f"{folder.name}.{x}*")]) for x in ("saved", "erased"))
        assert not any(has_traces(folder, batch * BATCH) for batch in range(erased))
        index = opened(folder)
        claimed = 0 if index.progress is None else int(index.progress.snapshot)
        assert claimed in (saved, saved + 1)
        rows = held(index, range(ROUNDS * BATCH))
        wanted = {*range(claimed * BATCH)} - {*range(0, erased * BATCH, BATCH)}
        being_erased = erased * BATCH if saved > erased else None
        assert rows in (wanted, wanted - {being_erased})
        assert index.rows == len(rows)
        assert has_traces(folder, erased * BATCH) == (erased * BATCH in rows)
        assert {*index.folder.names()} <= {MANIFEST, *(each.path.name for each in index.files)}


def test_a_full_disk_leaves_the_old_files_and_loses_no_row(tmp_path: Path) -> None:
    """The checks are in `cold_writer.fill`."""
    run("unshare", "--mount", *(ORDINARY_USER if os.geteuid() else ()), *PROGRAM, "fill", tmp_path)
