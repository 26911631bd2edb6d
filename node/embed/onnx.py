"""Sentence embeddings from an ONNX encoder such as MiniLM, bge or e5.

An export holds only the transformer. How its token states become one vector, and how many tokens
it was trained on, stand in the Sentence Transformers files beside it.

Padding costs as much as text, so texts of similar length run together, in batches small enough
that a query never waits long. A quantised model takes one text per run, several runs at a time: it
scales its activations over the whole batch, so a vector would depend on the texts beside it (by a
cosine of 0.01 to 0.02 with MiniLM), and batches do not make it faster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import blake2b
from pathlib import Path
from typing import Final

import numpy as np
import numpy.typing as npt
import trio

from node.embed.embedder import Vectors, check_texts, digest_files, make_model_id, unit_rows
from node.embed.onnx_model import TOKENIZER, Mask, OnnxModel, Run
from node.embed.run_queue import RunQueue
from storage.errors import StartRefused, ungrouped

POOLING_CONFIG: Final = "1_Pooling/config.json"
SENTENCE_CONFIG: Final = "sentence_bert_config.json"
MAX_TOKENS: Final = 512
"""Tokens at which a text is truncated if the model's files state no limit."""
ATTENTION_CELLS: Final = 64 * MAX_TOKENS**2
"""Maximum texts x tokens² per run, which bounds the memory of long-context models."""
BATCH_CHARACTERS: Final = 2_048
"""Maximum texts x characters of the longest per batch, which is about 500 tokens."""
TOKEN_CHARACTERS: Final = 6
"""Characters per token, estimated generously."""

_Pooled = npt.NDArray[np.floating]


def _weighted_sum(states: Vectors, weights: Mask) -> _Pooled:
    summed: _Pooled = (states * weights[..., np.newaxis].astype(np.float32)).sum(axis=1)
    return summed


def _mean(states: Vectors, weights: Mask) -> _Pooled:
    total = weights.sum(axis=1, keepdims=True).astype(np.float32)
    mean: _Pooled = _weighted_sum(states, weights) / total
    return mean


_POOLERS: Final[dict[str, Callable[[Vectors, Mask], _Pooled]]] = {
    "cls": lambda states, mask: states[:, 0],
    "max": lambda states, mask: np.where(mask[..., np.newaxis], states, -np.inf).max(axis=1),
    "mean": _mean,
    "mean_sqrt_len_tokens": lambda states, mask: (
        _weighted_sum(states, mask) / np.sqrt(mask.sum(axis=1, keepdims=True))
    ),
    "weightedmean": lambda states, mask: _mean(states, mask.cumsum(axis=1) * mask),
    "lasttoken": lambda states, mask: states[np.arange(len(mask)), mask.sum(axis=1) - 1],
}
"""The pooling modes of Sentence Transformers, in the order in which it concatenates several."""
_FLAGS: Final = {
    "cls": "cls_token",
    "max": "max_tokens",
    "mean": "mean_tokens",
    "weightedmean": "weightedmean_tokens",
}
"""The `pooling_mode_*` flags whose suffix is not the name of their mode."""


@dataclass(frozen=True, slots=True)
class Recipe:
    """How a text becomes a vector; the defaults apply to a folder without configuration files."""

    max_tokens: int
    pooling: tuple[str, ...] = ("mean",)
    lower_case: bool = False


class OnnxEmbedder:
    """The model's own pooled output, or else its token states pooled as `recipe` says."""

    def __init__(self, model: OnnxModel, recipe: Recipe, digest: str, batch_size: int) -> None:
        self._output = _output_of(model)
        width = model.outputs[self._output][-1]
        if not isinstance(width, int):
            raise StartRefused("embedding.model: the model does not state its dimension")
        self._model = model
        self.recipe = recipe
        self._batch_size = batch_size
        self._queue = RunQueue(self._run, self._may_share, model.lanes)
        self.dimension: int = width * len(recipe.pooling)
        self.model_id = make_model_id(model.folder.resolve().name, self.dimension, digest)
        self.former: OnnxEmbedder | None = None
        """The model as release 0.1.0 ran it, if that gave other vectors or another id."""

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """See `Embedder`."""
        checked = check_texts(texts)
        if len(checked) == 1:
            return await self._queue.embed(checked)
        rows = np.empty((len(checked), self.dimension), np.float32)
        batches = self._batches(checked)

        async def work() -> None:
            for places in batches:
                rows[places] = await self._queue.embed([checked[at] for at in places])

        with ungrouped():
            async with trio.open_nursery() as nursery:
                for _ in range(self._model.lanes):
                    nursery.start_soon(work)
        return rows

    def _batches(self, texts: list[str]) -> Iterator[list[int]]:
        """The positions of the texts, from the shortest to the longest, in batches."""
        batch: list[int] = []
        for at in sorted(range(len(texts)), key=lambda at: len(texts[at])):
            if batch and not self._fits(len(batch) + 1, len(texts[at])):
                yield batch
                batch = []
            batch.append(at)
        if batch:
            yield batch

    def _fits(self, count: int, longest: int) -> bool:
        read = min(longest, self.recipe.max_tokens * TOKEN_CHARACTERS)
        return count <= self._batch_size and count * read <= BATCH_CHARACTERS

    def _may_share(self, texts: list[str]) -> bool:
        return not self._model.is_quantised and self._fits(len(texts), max(map(len, texts)))

    async def _run(self, texts: list[str]) -> Vectors:
        raw = await self._model.in_thread(partial(self._encode, texts))
        return unit_rows(raw, (len(texts), self.dimension))

    def _encode(self, texts: list[str], run: Run) -> _Pooled:
        tokenizer = self._model.tokenizer
        with self._model.tokenizing:  # `former` shares the tokenizer, with another limit
            tokenizer.enable_truncation(max_length=self.recipe.max_tokens)
            encodings = tokenizer.encode_batch(
                [text.lower() for text in texts] if self.recipe.lower_case else texts
            )
        step = max(ATTENTION_CELLS // max(1, *map(len, encodings)) ** 2, 1)
        if self._model.is_quantised:
            step = 1
        return np.concatenate(
            [
                self._pool(*run(self._output, encodings[start : start + step]))
                for start in range(0, len(encodings), step)
            ]
        )

    def _pool(self, states: Vectors, mask: Mask) -> _Pooled:
        if states.ndim == 2:
            return states
        return np.hstack([_POOLERS[mode](states, mask) for mode in self.recipe.pooling])


def load_onnx(folder: Path, *, batch_size: int = 64, threads: int | None = None) -> OnnxEmbedder:
    """Load the embedder in `folder`, after which the model is named; blocks for seconds.

    Its id covers everything that changes the vectors: the model file, its external weights, the
    tokenizer and the recipe. Raises StartRefused naming a missing package or an unusable file.
    """
    model = OnnxModel(folder.expanduser(), "embedding.model", threads, parallel=True)
    plain = Recipe((model.tokenizer.truncation or {}).get("max_length", MAX_TOKENS))
    digest = digest_files([model.file, model.folder / TOKENIZER])
    former = OnnxEmbedder(model, plain, digest, batch_size)
    recipe = _read_recipe(model, plain)
    if recipe == plain and not model.data_files:
        return former
    parts = [digest, digest_files(model.data_files), *recipe.pooling]
    parts += [str(recipe.max_tokens), "lower" if recipe.lower_case else "cased"]
    digest = blake2b(" ".join(parts).encode(), digest_size=8).hexdigest()
    embedder = OnnxEmbedder(model, recipe, digest, batch_size)
    embedder.former = former
    return embedder


def _output_of(model: OnnxModel) -> str:
    pooled = "sentence_embedding"
    return pooled if pooled in model.outputs else next(iter(model.outputs))


def _read_recipe(model: OnnxModel, plain: Recipe) -> Recipe:
    sentence = model.read_config(SENTENCE_CONFIG)
    max_tokens = sentence.get("max_seq_length")
    if max_tokens is None:
        max_tokens = plain.max_tokens
    elif type(max_tokens) is not int or not 8 <= max_tokens <= 1 << 20:
        raise StartRefused(
            f"embedding.model: max_seq_length in {model.folder / SENTENCE_CONFIG} must be a whole "
            f"number from 8 to {1 << 20}, not {max_tokens!r}"
        )
    recipe = Recipe(max_tokens, lower_case=sentence.get("do_lower_case") is True)
    pooling = model.read_config(POOLING_CONFIG)
    if not pooling or len(model.outputs[_output_of(model)]) == 2:  # the export pools by itself
        return recipe
    named = pooling.get("pooling_mode") or [
        mode for mode in _POOLERS if pooling.get(f"pooling_mode_{_FLAGS.get(mode, mode)}")
    ]
    modes = tuple(map(str, named)) if isinstance(named, list) else (str(named),)
    if not modes or not set(modes) <= set(_POOLERS):
        raise StartRefused(
            f"embedding.model: {model.folder / POOLING_CONFIG} names no supported pooling mode "
            f"({', '.join(_POOLERS)})"
        )
    return replace(recipe, pooling=modes)
