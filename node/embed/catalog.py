"""The embedding models that mnemesh knows by name.

A name stands for exact files, so it gives the same model id on every node. A released entry never
changes, because stored vectors depend on it; another revision needs another name.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

BUNDLED_NAME: Final = "bundled"
BUNDLED_ID: Final = "wordllama-l2-supercat@256#d074a04937a68e8f"


@dataclass(frozen=True, slots=True)
class PinnedFile:
    """One file at one commit of a repository on the Hugging Face Hub."""

    repository: str
    revision: str
    path: str
    size: int
    sha256: str


@dataclass(frozen=True, slots=True)
class NamedModel:
    """An ONNX model with everything that determines its vectors."""

    name: str
    model_id: str
    files: Mapping[str, PinnedFile | Path]
    """The source of each file in the model's folder; a path is part of this package."""

    @property
    def folder_name(self) -> str:
        """The model's folder within a workspace's `models`."""
        return self.model_id.partition("@")[0]

    @property
    def size(self) -> int:
        """Bytes to download."""
        return sum(each.size for each in self.files.values() if isinstance(each, PinnedFile))


_MINILM: Final = (
    "sentence-transformers/all-MiniLM-L6-v2",
    "1110a243fdf4706b3f48f1d95db1a4f5529b4d41",
)
_MINILM_EXPORT: Final = ("Xenova/all-MiniLM-L6-v2", "751bff37182d3f1213fa05d7196b954e230abad9")
_MULTILINGUAL: Final = (
    "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "e8f8c211226b894fcb81acc59f3b34ba3efd5f42",
)


def _mean_pooling(repository: str, revision: str) -> PinnedFile:
    checksum = "4be450dde3b0273bb9787637cfbd28fe04a7ba6ab9d36ac48e92b11e350ffc23"
    return PinnedFile(repository, revision, "1_Pooling/config.json", 190, checksum)


MODELS: Final[dict[str, NamedModel]] = {
    "minilm": NamedModel(
        "minilm",
        "all-MiniLM-L6-v2@384#0fe453d12bce7a48",
        {
            "model.onnx": PinnedFile(
                *_MINILM_EXPORT,
                "onnx/model_quantized.onnx",
                22_972_370,
                "afdb6f1a0e45b715d0bb9b11772f032c399babd23bfc31fed1c170afc848bdb1",
            ),
            "tokenizer.json": PinnedFile(
                *_MINILM_EXPORT,
                "tokenizer.json",
                711_661,
                "da0e79933b9ed51798a3ae27893d3c5fa4a201126cef75586296df9b4d2c62a0",
            ),
            "1_Pooling/config.json": _mean_pooling(*_MINILM),
            "sentence_bert_config.json": PinnedFile(
                *_MINILM,
                "sentence_bert_config.json",
                53,
                "fc1993fde0a95c24ec6c022539d41cf6e2f7c9721e5415d6fb6897472a9cd4b7",
            ),
        },
    ),
    "multilingual": NamedModel(
        "multilingual",
        "multilingual-MiniLM-L12-v2@384#7cd1660423e971eb",
        {
            # ops/tooling/bert_graph.py writes this file.
            "model.onnx": Path(__file__).with_name("multilingual.onnx"),
            "model.safetensors": PinnedFile(
                *_MULTILINGUAL,
                "model.safetensors",
                470_641_600,
                "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b",
            ),
            "tokenizer.json": PinnedFile(
                *_MULTILINGUAL,
                "tokenizer.json",
                9_081_518,
                "2c3387be76557bd40970cec13153b3bbf80407865484b209e655e5e4729076b8",
            ),
            "1_Pooling/config.json": _mean_pooling(*_MULTILINGUAL),
            "sentence_bert_config.json": PinnedFile(
                *_MULTILINGUAL,
                "sentence_bert_config.json",
                53,
                "70f4448f31320443fe3557cacea5abf2dcc4915dda8c80646bec9f3bb0aa5a1f",
            ),
        },
    ),
}


def name_of(model_id: str) -> str | None:
    """The name of the model with exactly this id, such as `minilm` or `bundled`; else None."""
    if model_id == BUNDLED_ID:
        return BUNDLED_NAME
    return next((each.name for each in MODELS.values() if each.model_id == model_id), None)


def label_of(model_id: str) -> str:
    """The name of a known model, or else its id."""
    return name_of(model_id) or model_id


def how_to_match(own: str, other: str) -> str:
    """What makes a node with the model id `own` and a peer with `other` use the same model."""
    here = name_of(other)
    there = name_of(own)
    if here is None:
        advice = (
            "get that node's model and run `mnemesh model use FOLDER` here (for a remote model, "
            "copy its `embedding` section and run `mnemesh reembed`)"
        )
    else:
        advice = f"run `mnemesh model use {here}` here"
    return advice if there is None else f"{advice}, or `mnemesh model use {there}` on that node"
