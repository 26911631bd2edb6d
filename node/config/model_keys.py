"""The keys of the `embedding` section that a choice of a local model sets."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Literal

import msgspec

from node.config.edit import with_keys
from node.config.sections import EmbeddingSection
from node.embed.catalog import BUNDLED_NAME
from storage.durable_files import write_file
from storage.errors import Conflict


class ModelKeys(msgspec.Struct, frozen=True):
    """Everything that determines the vectors; keys such as `threads` stay as they are."""

    provider: Literal["bundled", "onnx"]
    model: str | None = None
    query_prefix: str = ""
    document_prefix: str = ""

    @classmethod
    def of(cls, model: str, query_prefix: str = "", document_prefix: str = "") -> ModelKeys:
        """The keys for a model's name or folder."""
        if model == BUNDLED_NAME:
            return cls("bundled", None, query_prefix, document_prefix)
        return cls("onnx", model, query_prefix, document_prefix)

    @classmethod
    def from_json(cls, text: str) -> ModelKeys:
        """The reverse of `json`."""
        return msgspec.json.decode(text, type=cls)

    def json(self) -> str:
        """The keys as the database stores them."""
        return msgspec.json.encode(self).decode()

    def applied_to(self, section: EmbeddingSection) -> EmbeddingSection:
        """The section with these keys."""
        return section.model_copy(update=self._changes(section))

    def write(self, file: Path, section: EmbeddingSection) -> None:
        """Set these keys in agent.yaml, which has `section`. Raises Conflict."""
        file = file.resolve()
        changes = self._changes(section)
        if not changes:
            return
        content = with_keys(file, "embedding", changes)
        try:
            if file.exists() and not os.access(file, os.W_OK):
                raise PermissionError(errno.EACCES, "it is read-only")
            write_file(file, content)
        except OSError as error:
            raise Conflict(f"{file} cannot be changed: {error.strerror}") from error

    def _changes(self, section: EmbeddingSection) -> dict[str, str | None]:
        wanted = msgspec.structs.asdict(self) | {"dimensions": None}
        # `with_keys` puts each new key first.
        return {
            key: wanted[key] for key in reversed(wanted) if wanted[key] != getattr(section, key)
        }
