"""Read-only files, also for root, whom the mode of a file does not stop."""

from __future__ import annotations

import os
from pathlib import Path

import pytest


def make_read_only(monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
    """Let `os.access` refuse this file."""
    access = os.access
    monkeypatch.setattr(
        os, "access", lambda path, mode, **more: path != file and access(path, mode, **more)
    )
