"""Opens the configured embedder: bundled, ONNX, remote, or a stub for precomputed vectors."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import numpy as np
import trio

from node.embed.catalog import MODELS
from node.embed.embedder import Embedder, Vectors, load_bundled, make_model_id
from node.embed.embedder_health import MonitoredEmbedder
from node.embed.onnx import OnnxEmbedder, load_onnx
from node.embed.prefixes import PrefixedEmbedder, with_prefixes
from node.embed.settings import EmbeddingSettings
from storage.errors import InvalidInput, StartRefused


@asynccontextmanager
async def open_embedder(
    settings: EmbeddingSettings, environ: Mapping[str, str]
) -> AsyncIterator[Embedder]:
    """The configured embedder, loaded in a thread; a remote one is closed with the context.

    Raises StartRefused naming the configuration key that is missing or does not fit the model.
    """
    if settings.provider == "remote":
        from node.embed.remote import open_remote  # imports an HTTP client

        async with open_remote(
            base_url=_needed(settings.base_url, "base_url", settings),
            model=_needed(settings.model, "model", settings),
            dimension=_needed(settings.dimensions, "dimensions", settings),
            api_key_env=settings.api_key_env,
            environ=environ,
            batch_size=settings.batch_size,
            timeout_ms=settings.timeout_ms,
            ca_file=settings.ca_file,
            proxy=settings.proxy,
        ) as remote:
            yield with_prefixes(remote, settings.document_prefix, settings.query_prefix)
        return
    embedder: Embedder
    if settings.provider == "precomputed":
        embedder = PrecomputedEmbedder(
            _needed(settings.model, "model", settings),
            _needed(settings.dimensions, "dimensions", settings),
        )
    elif settings.provider == "onnx":
        embedder = await trio.to_thread.run_sync(_load_onnx, settings)
    else:
        embedder = await trio.to_thread.run_sync(
            partial(load_bundled, batch_size=settings.batch_size)
        )
    if settings.dimensions not in (None, embedder.dimension):
        raise StartRefused(
            f"embedding.dimensions is {settings.dimensions}, but the {settings.provider} model has "
            f"{embedder.dimension}"
        )
    yield with_prefixes(embedder, settings.document_prefix, settings.query_prefix)


def _load_onnx(settings: EmbeddingSettings) -> OnnxEmbedder:
    """Load the model of that name, or else the one in that folder."""
    given = _needed(settings.model, "model", settings)
    load = partial(load_onnx, batch_size=settings.batch_size, threads=settings.threads)
    named = MODELS.get(given)
    if named is None or settings.models is None:
        return load(Path(given))
    folder = settings.models / named.folder_name
    if not folder.exists() and Path(given).is_dir():  # up to 0.3, the name was a relative path
        return load(Path(given))
    remedy = f"run `mnemesh model get {given}`"
    if not folder.exists():
        raise StartRefused(f"embedding.model: {given} is not in {settings.models}; {remedy}")
    embedder = load(folder)
    if embedder.model_id != named.model_id:
        raise StartRefused(f"embedding.model: the files in {folder} are not {given}; {remedy}")
    return embedder


def for_stored(embedder: Embedder, stored_model: str | None) -> Embedder:
    """The variant of `embedder` that made the stored vectors, or else `embedder` itself.

    Release 0.1.0 ignored the pooling and token limit of an ONNX model. A workspace with such
    vectors keeps embedding that way until `mnemesh reembed` has replaced them.
    """
    model = embedder.model if isinstance(embedder, PrefixedEmbedder) else embedder
    if not isinstance(model, OnnxEmbedder) or model.former is None:
        return embedder
    former: Embedder = model.former
    if isinstance(embedder, PrefixedEmbedder):
        former = embedder.around(former)
    return former if former.model_id == stored_model else embedder


def tokens_read(embedder: Embedder) -> int | None:
    """How many tokens of a text the model reads; None if it reads all, or if that is unknown."""
    if isinstance(embedder, MonitoredEmbedder):
        return tokens_read(embedder.inner)
    if isinstance(embedder, PrefixedEmbedder):
        return tokens_read(embedder.model)
    # Two tokens mark the start and the end.
    return embedder.recipe.max_tokens - 2 if isinstance(embedder, OnnxEmbedder) else None


def _needed[T](value: T | None, key: str, settings: EmbeddingSettings) -> T:
    if value is None:
        raise StartRefused(f"embedding.{key} is required for provider {settings.provider}")
    return value


class PrecomputedEmbedder:
    """Stub for client-supplied vectors: has a model id and a dimension, and rejects texts."""

    def __init__(self, name: str, dimension: int) -> None:
        self.dimension = dimension
        self.model_id = make_model_id(name, dimension, "precomputed")

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """Raises InvalidInput for any text."""
        if not texts:
            return np.empty((0, self.dimension), np.float32)
        raise InvalidInput(
            "embedding is required: this node has no model, so send a "
            f"{self.dimension}-dimensional vector"
        )
