"""Tiny ONNX models in folders, for tests that run the real onnxruntime."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper
from tokenizers import Tokenizer, normalizers, pre_tokenizers, processors
from tokenizers.models import WordLevel

_SPECIAL = ("[PAD]", "[UNK]", "[CLS]", "[SEP]")


def write_encoder(
    folder: Path,
    states: Mapping[str, Sequence[float]],
    *,
    files: Mapping[str, object] | None = None,
    data_file: str | None = None,
    max_tokens: int | None = None,
    pooled: bool = False,
    extra_input: str | None = None,
    quantised: bool = False,
) -> Path:
    """An encoder that gives each token its entry of `states`, or zeros; returns `folder`.

    `files` are written as JSON. `data_file` takes the weights, `max_tokens` goes into the
    tokenizer's file, and `pooled` adds the output `sentence_embedding`, the maximum over tokens.
    """
    tokens = _write_tokenizer(folder, states, max_tokens)
    width = len(next(iter(states.values())))
    table = np.asarray([states.get(each, [0] * width) for each in tokens], np.float32)
    nodes = [helper.make_node("Gather", ["table", "input_ids"], ["last_hidden_state"])]
    if quantised:  # in 256 steps between the smallest and the largest state of the batch
        parts = ["steps", "scale", "zero"]
        nodes[0].output[0] = "exact"
        nodes.append(helper.make_node("DynamicQuantizeLinear", ["exact"], parts))
        nodes.append(helper.make_node("DequantizeLinear", parts, ["last_hidden_state"]))
    outputs: dict[str, list[str | int]] = {"last_hidden_state": ["batch", "tokens", width]}
    if pooled:
        nodes.append(
            helper.make_node(
                "ReduceMax", ["last_hidden_state"], ["sentence_embedding"], axes=[1], keepdims=0
            )
        )
        outputs["sentence_embedding"] = ["batch", width]
    inputs = ["input_ids", "attention_mask", *filter(None, [extra_input])]
    _write_model(folder, nodes, inputs, outputs, {"table": table}, data_file)
    for name, content in (files or {}).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(json.dumps(content))
    return folder


def write_cross_encoder(
    folder: Path, weights: Mapping[str, float], *, endless_on: str | None = None
) -> Path:
    """A cross-encoder whose logit is the sum of `weights` over the words of the passage.

    A passage with the word `endless_on` keeps the model computing until it is cancelled.
    Words are in lower case. Returns `folder`.
    """
    tokens = _write_tokenizer(folder, [*weights, *filter(None, [endless_on])], None)
    value = helper.make_tensor_value_info
    spin = helper.make_graph(
        [
            helper.make_node("Identity", ["go"], ["go_on"]),
            helper.make_node("Add", ["sum", "zero"], ["same"]),
        ],
        "spin",
        [
            value("turn", TensorProto.INT64, []),
            value("go", TensorProto.BOOL, []),
            value("sum", TensorProto.FLOAT, ["batch", 1]),
        ],
        [value("go_on", TensorProto.BOOL, []), value("same", TensorProto.FLOAT, ["batch", 1])],
    )
    nodes = [
        helper.make_node("Gather", ["weights", "input_ids"], ["each"]),
        helper.make_node("Cast", ["token_type_ids"], ["in_passage"], to=TensorProto.FLOAT),
        helper.make_node("Mul", ["each", "in_passage"], ["counted"]),
        helper.make_node("ReduceSum", ["counted", "axis"], ["total"]),
        helper.make_node("Gather", ["turns", "input_ids"], ["asked"]),
        helper.make_node("ReduceSum", ["asked"], ["most"], keepdims=0),
        helper.make_node("Loop", ["most", "", "total"], ["logits"], body=spin),
    ]
    constants = {
        "weights": np.asarray([weights.get(each, 0) for each in tokens], np.float32),
        "turns": np.asarray([(each == endless_on) << 40 for each in tokens], np.int64),
        "axis": np.asarray([1], np.int64),
        "zero": np.zeros(1, np.float32),
    }
    inputs = ["input_ids", "attention_mask", "token_type_ids"]
    _write_model(folder, nodes, inputs, {"logits": ["batch", 1]}, constants, None)
    return folder


def _write_tokenizer(folder: Path, words: Iterable[str], max_tokens: int | None) -> list[str]:
    tokens = list(dict.fromkeys([*_SPECIAL, *words]))
    tokenizer = Tokenizer(WordLevel({each: at for at, each in enumerate(tokens)}, "[UNK]"))
    if all(each.islower() for each in tokens[len(_SPECIAL) :]):
        tokenizer.normalizer = normalizers.Lowercase()
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    if max_tokens is not None:
        tokenizer.enable_truncation(max_tokens)
    folder.mkdir(parents=True, exist_ok=True)
    tokenizer.save(str(folder / "tokenizer.json"))
    return tokens


def _write_model(
    folder: Path,
    nodes: Sequence[onnx.NodeProto],
    inputs: Sequence[str],
    outputs: Mapping[str, Sequence[str | int]],
    constants: Mapping[str, np.ndarray],
    data_file: str | None,
) -> None:
    value = helper.make_tensor_value_info
    graph = helper.make_graph(
        nodes,
        "tiny",
        [value(name, TensorProto.INT64, ["batch", "tokens"]) for name in inputs],
        [value(name, TensorProto.FLOAT, shape) for name, shape in outputs.items()],
        [numpy_helper.from_array(array, name) for name, array in constants.items()],
    )
    onnx.save(
        helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8),
        folder / "model.onnx",
        save_as_external_data=data_file is not None,
        location=data_file,
        size_threshold=0,
    )
