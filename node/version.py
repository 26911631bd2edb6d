"""Version and commit of this program."""

from __future__ import annotations

import re
import subprocess
from functools import cache
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path

from mnemesh.versions import VERSION as VERSION

ROOT = Path(__file__).resolve().parents[1]


@cache
def commit() -> str | None:
    """The git commit of this program, 40 hex digits; None when it is not known.

    An installed package has it in its metadata, see `hatch_build.py`. A checkout reports HEAD, or
    None while it has uncommitted changes.
    """
    if (ROOT / ".git").exists():
        found = _described()
    else:
        try:
            found = distribution("mnemesh").read_text("extra_metadata/COMMIT")
        except PackageNotFoundError:
            return None
    found = (found or "").strip()
    return found if re.fullmatch(r"[0-9a-f]{40}", found) else None


def _described() -> str | None:
    command = ["git", "describe", "--always", "--exclude=*", "--abbrev=40", "--dirty"]
    try:
        return subprocess.run(
            command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=10
        ).stdout
    except (OSError, subprocess.TimeoutExpired):  # git is not installed, or a slow disk
        return None
