"""Settings of the embedders and the reranker."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, TypeAlias

Provider: TypeAlias = Literal["bundled", "onnx", "remote", "precomputed"]


@dataclass(frozen=True, slots=True)
class EmbeddingSettings:
    """The embedding model of a node."""

    provider: Provider = "bundled"
    """`precomputed`: clients send the vectors."""
    model: str | None = None
    """Name of the model for `remote` and `precomputed`, its name or folder for `onnx`."""
    dimensions: int | None = None
    """Length of the vectors. Required for `remote`, whose server is asked for it, and for
    `precomputed`; any other model is refused when its vectors have another length."""
    base_url: str | None = None
    """Address of a `remote` server: `http://host:port/v1`."""
    api_key_env: str | None = None
    """Environment variable with the key of a `remote` server."""
    batch_size: int = 64
    """Maximum texts per call of the model."""
    timeout_ms: int = 30_000
    """Timeout of one request to a `remote` server."""
    query_prefix: str = ""
    """Prepended to each query, for a model that was trained with such a prefix."""
    document_prefix: str = ""
    """Prepended to the text of each memory."""
    threads: int | None = None
    """Threads of an `onnx` model; None: one per physical core."""
    ca_file: Path | None = None
    """PEM file of certificate authorities to trust for a `remote` server, besides the usual."""
    proxy: str | None = field(default=None, repr=False)
    """URL of the HTTP proxy for a `remote` server; may contain a password."""
    models: Path | None = None
    """The folder with the downloads of the models that `model` may name."""


@dataclass(frozen=True, slots=True)
class RerankerSettings:
    """The cross-encoder that rescores the best hits of a recall."""

    model: Path | None = None
    """Folder of its ONNX files; None: no reranker."""
    candidates: int = 20
    """Hits that are rescored."""
    deadline_ms: int = 1_000
    """How long a recall waits for the scores."""
    threads: int | None = None
    """None: one per physical core."""
