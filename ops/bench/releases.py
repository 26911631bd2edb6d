"""The earlier release that benchmarks compare with."""

from __future__ import annotations

import subprocess
import tomllib
from pathlib import Path
from typing import Final

from ops.mesh.nodes import ROOT, compile_kernels

LAST_RELEASE: Final = "478911b8"  # 0.9


def export(commit: str, folder: Path) -> Path:
    """Write the files of a commit of this repository into a new folder, and return that."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise SystemExit(f"{commit} is not a commit of this repository")
    folder.mkdir()
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    _write_metadata(folder)
    compile_kernels(folder)
    return folder


def _write_metadata(folder: Path) -> None:
    """Without its own metadata, a node of 0.4 or earlier reports the installed version."""
    version = tomllib.loads((folder / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    info = folder / f"mnemesh-{version}.dist-info"
    info.mkdir()
    fields = f"Metadata-Version: 2.1\nName: mnemesh\nVersion: {version}\n"
    (info / "METADATA").write_text(fields, encoding="utf-8")
