"""The files in which a person describes an agent."""

from __future__ import annotations

import os
from pathlib import Path

from node.agents.identity_files import TEMPLATES, make_identity_files, read_identity
from node.process.workspace import Workspace


def test_files_are_made_once_and_read_without_their_comments(tmp_path: Path) -> None:
    workspace = Workspace(tmp_path)
    (tmp_path / "USER.md").write_text("# User\n\n<!-- hint -->\nAnn, speaks Danish\n<!-- open")
    assert [file.name for file in make_identity_files(workspace)] == [*TEMPLATES][:3]
    assert make_identity_files(workspace) == []
    assert read_identity(tmp_path) == {"USER.md": "# User\n\n\nAnn, speaks Danish"}
    assert read_identity(tmp_path / "missing") == {}
    (tmp_path / "SOUL.md").unlink()
    os.mkfifo(tmp_path / "SOUL.md")
    assert [*read_identity(tmp_path)] == ["USER.md"]
