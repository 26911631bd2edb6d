"""The keys of the `embedding` section that a choice of a local model sets."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import msgspec

from node.config.edit import with_keys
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

    def applied_to(self, section: EmbeddingSection) -> EmbeddingSection:
        """The section with these keys."""
        return section.model_copy(update=self._changes(section))

    def written_into(self, file: Path, section: EmbeddingSection) -> bytes:
        """The content of agent.yaml with these keys, given its `section`. Raises Conflict."""
        return with_keys(file, "embedding", self._changes(section))

    def _changes(self, section: EmbeddingSection) -> dict[str, str | None]:
        wanted = msgspec.structs.asdict(self) | {"dimensions": None}
        # `with_keys` puts each new key first.
        return {
            key: wanted[key] for key in reversed(wanted) if wanted[key] != getattr(section, key)
        }
