"""The folders of a reader."""

from __future__ import annotations

from pathlib import Path

from node.process.workspace import Workspace


def readers_folder(workspace: Workspace) -> Path:
    """Has one numbered folder for each reader that runs beside the workspace's node."""
    return workspace.root / "memory" / "readers"


class ReaderWorkspace(Workspace, frozen=True):
    """The workspace of a reader that has one to itself."""

    @property
    def spool(self) -> Path:
        """Never exists, since only the active node stores the events of hooks."""
        return self.daemon / "spool"


class BesideWorkspace(ReaderWorkspace, frozen=True):
    """Configuration and keys of the active node, with indexes, lock and logs of its own."""

    number: int

    @property
    def folder(self) -> Path:
        """All files that the reader writes."""
        return readers_folder(self) / str(self.number)

    @property
    def hot(self) -> Path:
        return self.folder / "hot"

    @property
    def cold(self) -> Path:
        return self.folder / "cold"

    @property
    def daemon(self) -> Path:
        return self.folder

    @property
    def agents(self) -> Path:
        return self.folder / "agents"

    @property
    def memory_summary(self) -> Path:
        return self.folder / "MEMORY.md"

    @property
    def auth_secret(self) -> Path:
        return Workspace(self.root).auth_secret

    def prepare(self) -> None:
        """Create the reader's folders."""
        for folder in (readers_folder(self), self.folder, self.hot, self.cold, self.logs):
            folder.mkdir(mode=0o700, exist_ok=True)
