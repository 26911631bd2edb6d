"""The earlier release that benchmarks compare with."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Final

from ops.mesh.nodes import ROOT, compile_kernels

LAST_RELEASE: Final = "478911b8"  # 0.9
BUILT: Final = Path(sys.prefix) / "releases"
"""The environment keeps the commits that were exported, since compiling one takes a minute."""


def export(commit: str, folder: Path) -> Path:
    """Write the files of a commit of this repository into a new folder, and return that."""
    command = ["git", "rev-parse", "--verify", "--quiet", f"{commit}^{{commit}}"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if found.returncode:
        raise SystemExit(f"{commit} is not a commit of this repository")
    built = BUILT / found.stdout.strip()
    if not built.exists():
        _build(commit, built)
    return shutil.copytree(built, folder, symlinks=True)


def _build(commit: str, built: Path) -> None:
    """The folder appears only when it is complete."""
    BUILT.mkdir(exist_ok=True)
    folder = Path(tempfile.mkdtemp(dir=BUILT))
    folder.chmod(0o755)
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-x"], cwd=folder, input=archive, check=True)
    _write_metadata(folder)
    compile_kernels(folder)
    folder.rename(built)


def _write_metadata(folder: Path) -> None:
    """Without its own metadata, a node of 0.4 or earlier reports the installed version."""
    version = tomllib.loads((folder / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    info = folder / f"mnemesh-{version}.dist-info"
    info.mkdir()
    fields = f"Metadata-Version: 2.1\nName: mnemesh\nVersion: {version}\n"
    (info / "METADATA").write_text(fields, encoding="utf-8")
