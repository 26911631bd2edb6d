"""Imports files and folders, as `mnemesh import` does.

    client.import_files("docs", history=True)

The parsers belong to the full package of mnemesh, and are loaded by the first call.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping
from importlib import import_module
from typing import Any

from mnemesh.client.arguments import as_tuple, wrong_type
from mnemesh.client.exceptions import ClientError, InvalidArgument
from mnemesh.client.imported_files import FileImport, ImportedFiles, Source


class FileImports(ABC):
    """The method of `Client` that imports files."""

    @property
    @abstractmethod
    def user_id(self) -> str | None: ...

    @property
    @abstractmethod
    def _is_blocking(self) -> bool: ...

    @abstractmethod
    def _named(self, user_id: str | None, all_users: bool = False) -> str | None: ...

    @abstractmethod
    def _without_user(self) -> FileImports: ...

    @abstractmethod
    async def _invoke(
        self, operation: str, kind: Any, fields: Mapping[str, Any], *, is_read: bool = False
    ) -> Any: ...

    async def import_files(
        self,
        sources: Source | Iterable[Source],
        *,
        sync: bool = False,
        history: bool = False,
        delete_missing: bool = False,
        type: str | None = None,
        tags: Iterable[str] = (),
        user_id: str | None = None,
        general: bool = False,
    ) -> ImportedFiles:
        """Import files and folders as `mnemesh import` does; needs the full package of mnemesh.

        `sync`: also delete the memories of removed files and sections.
        `history`: keep changed and removed sections as superseded memories instead. In a git
        repository, also store the earlier wordings and the commit messages of its log.
        `delete_missing`: do either also for an empty file or folder.
        """
        given = FileImport(
            sources=_paths(sources),
            sync=sync,
            history=history,
            delete_missing=delete_missing,
            type=type,
            tags=as_tuple(tags, "tags"),
            user_id=self._named(user_id) or self.user_id,
            general=general,
        )
        if delete_missing and not (sync or history):
            raise InvalidArgument("delete_missing: requires sync or history")

        async def invoke(operation: str, fields: Mapping[str, Any]) -> Any:
            is_read = operation.startswith("list_")
            # The parsers need the names of the projects, which a call for a user may not list.
            client = self._without_user() if operation == "list_projects" else self
            return await client._invoke(operation, dict[str, Any], fields, is_read=is_read)

        if self._is_blocking:
            return _run(lambda *call: _finished(invoke(*call)), given)
        import anyio.from_thread
        import anyio.to_thread

        return await anyio.to_thread.run_sync(
            _run, lambda *call: anyio.from_thread.run(invoke, *call), given
        )


def _paths(sources: Source | Iterable[Source]) -> list[str]:
    listed = (
        [sources] if isinstance(sources, str) or not isinstance(sources, Iterable) else [*sources]
    )
    for each in listed:
        if not isinstance(each, str | os.PathLike):
            raise wrong_type("sources", "a path or several", each)
    paths = [os.fspath(each) for each in listed]
    if not paths or "" in paths:
        raise InvalidArgument("sources: expected at least one path, and no empty one")
    return paths


def _finished(request: Awaitable[Any]) -> Any:
    """The result of a request on a blocking route, which never suspends."""
    try:
        next(request.__await__())
    except StopIteration as done:
        return done.value
    raise RuntimeError("a blocking call must not wait for an event loop")


def _run(invoke: Callable[[str, Mapping[str, Any]], Any], given: FileImport) -> ImportedFiles:
    if fault := import_module("mnemesh.installation").server_fault("import_files"):
        raise ClientError(fault)
    done: ImportedFiles = import_module("node.importing.for_clients").import_files(invoke, given)
    return done
