"""Keeps the identity files and secrets of all workspaces of a node equal, through its database.

People edit these files, so they stay files. The active process stores its changes in the database,
and the others write them to their workspaces. An edit elsewhere waits until that process is active;
if the database's version changes first, the edit is kept beside it as `NAME.local`.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import trio

from erasure.tier_registry import ExternalTier, Target
from node.agents.identity_files import TEMPLATES
from node.process.workspace import Workspace
from storage.durable_files import sync_folder, write_file
from storage.model import id_text
from storage.rows.local.node_files import SealedFiles

log = logging.getLogger(__name__)

IN_ROOT: Final = (*TEMPLATES, ".secrets/.key", ".secrets/secrets.enc")
AGENTS: Final = "agents/"


class SharedFiles:
    """The files of one workspace and their copies in `shared`."""

    def __init__(self, workspace: Workspace, shared: SealedFiles) -> None:
        self._workspace = workspace
        self._shared = shared
        self._record = workspace.daemon / "shared-files.json"
        """The digest that each file had when it was last equal to its copy."""
        self._syncing = threading.Lock()

    async def sync(self) -> None:
        """`sync_now` in a thread."""
        await trio.to_thread.run_sync(self.sync_now)

    def sync_now(self) -> None:
        """Apply changes of the copies to the files and, if active, the other way. Blocking."""
        with self._syncing:
            recorded, files = self._read_record(), self._read_files()
            equal = dict(recorded)
            changes = {}
            for name in {*recorded, *files, *IN_ROOT, *self._shared.names(AGENTS)}:
                own, copy = files.get(name), self._shared.read(name)
                if own != copy and _digest(copy) != recorded.get(name):
                    self._replace(name, own, copy, is_edited=_digest(own) != recorded.get(name))
                elif own != copy and self._shared.is_active:
                    changes[name] = copy = own
                equal.pop(name, None)
                if digest := _digest(copy):
                    equal[name] = digest
            if changes:
                self._shared.change(changes)
            if equal != recorded:
                write_file(self._record, msgspec.json.encode(equal))

    @property
    def tier(self) -> ExternalTier:
        """The copies of an erased agent's identity files, whose folder has its id by then."""

        def stored(target: Target) -> list[str]:
            agent = target.whole_agent
            return [] if agent is None else self._shared.names(f"{AGENTS}{id_text(agent)}")

        def found(target: Target) -> list[str]:
            if target.whole_agent is not None:
                self.sync_now()
            return [f"database:{name}" for name in stored(target)]

        def remove(target: Target, _: Collection[str]) -> None:
            with self._syncing:
                if names := stored(target):
                    self._shared.change(dict.fromkeys(names))
            self.sync_now()

        return ExternalTier("file.agent", found, remove, lambda target: len(stored(target)))

    def _read_record(self) -> dict[str, str]:
        try:
            return msgspec.json.decode(self._record.read_bytes(), type=dict[str, str])
        except (FileNotFoundError, msgspec.DecodeError):  # then the copies win
            return {}

    def _read_files(self) -> dict[str, bytes]:
        root = self._workspace.root
        found = {}
        paths = [root / name for name in IN_ROOT]
        paths += [each for each in self._workspace.agents.glob("*/*.md") if each.name in TEMPLATES]
        for path in paths:
            with suppress(FileNotFoundError):  # an erasure has just moved it
                if path.is_file():
                    found[path.relative_to(root).as_posix()] = path.read_bytes()
        return found

    def _replace(
        self, name: str, own: bytes | None, copy: bytes | None, *, is_edited: bool
    ) -> None:
        path = self._workspace.root / name
        aside = path.with_name(f"{path.name}.local")
        if copy is None:
            _delete(path, aside)
            if name.startswith(AGENTS):
                with suppress(OSError):  # it has other files
                    path.parent.rmdir()
            return
        if is_edited and own not in (None, TEMPLATES.get(name, "").encode()):
            path.replace(aside)
            log.warning("a file was replaced by the active node's, and is kept as %s", aside.name)
        path.parent.mkdir(mode=0o700, exist_ok=True)
        write_file(path, copy)


def _delete(*paths: Path) -> None:
    with suppress(FileNotFoundError):  # the folder is gone
        for path in paths:
            path.unlink(missing_ok=True)
        sync_folder(paths[0].parent)


def _digest(data: bytes | None) -> str | None:
    return None if data is None else hashlib.sha256(data).hexdigest()
