"""Which distributions are installed decides whether a node can run."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from mnemesh.installation import server_fault
from mnemesh.versions import VERSION


@pytest.mark.parametrize(
    ("installed", "fault"),
    [
        ([f"mnemesh-{VERSION}"], None),
        ([f"mnemesh-{VERSION}", f"mnemesh_client-{VERSION}"], None),
        ([f"mnemesh_client-{VERSION}"], "needs the full package"),
        (["mnemesh-0.9.0", f"mnemesh_client-{VERSION}"], "has replaced files of mnemesh 0.9.0,"),
    ],
)
def test_the_client_alone_or_over_another_version_runs_no_node(
    installed: list[str], fault: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in installed:
        (tmp_path / f"{name}.dist-info").mkdir()
    with monkeypatch.context() as patch:
        patch.setattr(sys, "path", [str(tmp_path / "missing.zip"), str(tmp_path)])
        found = server_fault("a node")
    assert found is None if fault is None else fault in (found or "")
