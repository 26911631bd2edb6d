"""The keys of the `embedding` section that a choice of a local model sets."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import msgspec

from node.config.edit import edit_file
from node.config.sections import EmbeddingSection
from node.embed.catalog import BUNDLED_NAME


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
        if changes := self._changes(section):
            edit_file(file, {f"embedding.{key}": value for key, value in changes.items()})

    def _changes(self, section: EmbeddingSection) -> dict[str, str | None]:
        wanted = msgspec.structs.asdict(self) | {"dimensions": None}
        # `edit_file` puts each new key first.
        return {
            key: wanted[key] for key in reversed(wanted) if wanted[key] != getattr(section, key)
        }
