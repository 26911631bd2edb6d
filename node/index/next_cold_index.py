"""The cold index of the model to which the node is about to switch.

Without it, recalls would scan the rows from the switch until the new indexes are built. It exists
only from the end of the embedding to the switch, and it is only an aid, so an erasure or a failure
deletes it rather than repairing it.
"""

from __future__ import annotations

import shutil

import trio

from erasure.tier_registry import ExternalTier, Target
from node.embed.embedder import Embedder
from node.index.cold_tier import ColdTier
from node.process.workspace import Workspace
from storage.cold.files import MANIFEST, SUFFIX, ColdFolder, count_keys
from storage.cold.index import ColdIndex
from storage.cold.segment import key_of_id
from storage.durable_files import sync_folder
from storage.local_node import LocalNode
from storage.postgres.pool import Database


class NextColdIndex:
    """An index in a folder that no backup includes. For the trio thread."""

    def __init__(self, workspace: Workspace) -> None:
        self._current = workspace.cold
        self._folder = ColdFolder(workspace.daemon / "next-cold")
        self._building = trio.CancelScope()
        self._index: ColdIndex | None = None
        self._lock = trio.Lock()

    async def build(self, db: Database, node: LocalNode, embedder: Embedder) -> None:
        """Index all rows with the vectors of this model, unless `drop` interrupts it."""
        await self.drop()
        async with self._lock:
            self._building = trio.CancelScope()
            self._folder.path.mkdir(mode=0o700)
            self._index = ColdIndex(self._folder.path, embedder.model_id, embedder.dimension)
            tier = ColdTier(self._index, db, node)
            tier.drops_deletions = False
            with self._building:
                await tier.open()
                await tier.tick()
                await tier.save()

    async def drop(self) -> None:
        """End a build and delete the files. Not cancellable."""
        self._building.cancel()
        with trio.CancelScope(shield=True):
            async with self._lock:
                self._index = None
                if self._folder.path.exists():
                    await trio.to_thread.run_sync(shutil.rmtree, self._folder.path)
                    sync_folder(self._folder.path.parent)

    def install(self) -> None:
        """Replace the files of the current index, which is closed, by these, if any. Blocking."""
        ColdFolder(self._current).keep_only(())
        for name in sorted(self._folder.names(), key=lambda name: name == MANIFEST):
            shutil.move(self._folder.path / name, self._current / name)
        sync_folder(self._current)

    def tier(self) -> ExternalTier:
        """The part of the tier `file.cold` that this folder is; the other part lists the ids."""

        def clear(*_: object) -> list[str]:
            trio.from_thread.run(self.drop)
            return []

        def count(target: Target) -> int:
            """A build that has begun since `clear` has files, but none of the target's rows."""
            keys = {key_of_id(memory_id) for memory_id in target.ids}
            owner = key_of_id(target.scope.id) if target.scope and target.whole_scope else None
            names = self._folder.names()
            writing = self._index and self._index.writing
            files = [name for name in names if name.endswith(SUFFIX) and name != writing]
            return sum(count_keys(self._folder.path / name, keys, owner) for name in files)

        return ExternalTier("file.cold", clear, clear, count)
