"""Writes the ONNX graph of a BERT encoder whose weights stay in its `model.safetensors`.

The model `multilingual` is its publisher's own weights file, which holds no graph. The graph names
each tensor by its offset in that file, so nothing is converted on a user's machine and every node
has the same bytes, and therefore the same model id.

    python -m ops.tooling.bert_graph FOLDER node/embed/multilingual.onnx

FOLDER has the model's `config.json` and `model.safetensors`.
"""

from __future__ import annotations

import json
import math
import sys
from pathlib import Path
from typing import Any, Final

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

WEIGHTS: Final = "model.safetensors"


class _Graph:
    """Collects operators and tensors; each method returns the name of its result."""

    def __init__(self, weights: Path, epsilon: float) -> None:
        with weights.open("rb") as file:
            length = int.from_bytes(file.read(8), "little")
            self._header = json.loads(file.read(length))
        self._start = 8 + length
        self._epsilon = epsilon
        self.nodes: list[onnx.NodeProto] = []
        self.tensors: list[onnx.TensorProto] = []

    def op(self, kind: str, *inputs: str, **attributes: Any) -> str:
        name = str(len(self.nodes))
        self.nodes.append(helper.make_node(kind, inputs, [name], **attributes))
        return name

    def constant(self, value: float | list[int]) -> str:
        name = f"c{len(self.tensors)}"
        array = np.array(value, np.float32 if isinstance(value, float) else np.int64)
        self.tensors.append(numpy_helper.from_array(array, name))
        return name

    def weight(self, name: str) -> str:
        entry = self._header[name]
        if entry["dtype"] != "F32":
            raise ValueError(f"{name} is {entry['dtype']}, not F32")
        first, end = entry["data_offsets"]
        tensor = TensorProto(name=name, dims=entry["shape"], data_type=TensorProto.FLOAT)
        tensor.data_location = TensorProto.EXTERNAL
        place = {"location": WEIGHTS, "offset": self._start + first, "length": end - first}
        for key, value in place.items():
            tensor.external_data.add(key=key, value=str(value))
        self.tensors.append(tensor)
        return name

    def dense(self, name: str, states: str) -> str:
        product = self.op("MatMul", states, self.op("Transpose", self.weight(f"{name}.weight")))
        return self.op("Add", product, self.weight(f"{name}.bias"))

    def norm(self, name: str, states: str) -> str:
        scale, bias = (self.weight(f"{name}.LayerNorm.{each}") for each in ("weight", "bias"))
        return self.op("LayerNormalization", states, scale, bias, epsilon=self._epsilon)

    def output(self, name: str, states: str, residual: str) -> str:
        return self.norm(name, self.op("Add", self.dense(f"{name}.dense", states), residual))


def bert_graph(folder: Path) -> bytes:
    """The serialised graph for the BERT model in `folder`."""
    config = json.loads((folder / "config.json").read_bytes())
    width, heads = config["hidden_size"], config["num_attention_heads"]
    graph = _Graph(folder / WEIGHTS, config["layer_norm_eps"])
    op, constant = graph.op, graph.constant
    inputs = {"word": "input_ids", "token_type": "token_type_ids", "position": "position_ids"}
    looked_up = [
        op("Gather", graph.weight(f"embeddings.{table}_embeddings.weight"), ids)
        for table, ids in inputs.items()
    ]
    states = graph.norm("embeddings", op("Sum", *looked_up))
    is_padding = op("Sub", constant(1.0), op("Cast", "attention_mask", to=TensorProto.FLOAT))
    penalty = op("Unsqueeze", op("Mul", is_padding, constant(-1e9)), constant([1, 2]))
    by_head, joined = constant([0, 0, heads, width // heads]), constant([0, 0, width])
    for number in range(config["num_hidden_layers"]):
        layer = f"encoder.layer.{number}"
        query, key, value = (
            op("Reshape", graph.dense(f"{layer}.attention.self.{part}", states), by_head)
            for part in ("query", "key", "value")
        )
        scores = op(
            "MatMul",
            op("Transpose", query, perm=[0, 2, 1, 3]),
            op("Transpose", key, perm=[0, 2, 3, 1]),
        )
        scores = op("Add", op("Div", scores, constant(math.sqrt(width // heads))), penalty)
        mixed = op("MatMul", op("Softmax", scores), op("Transpose", value, perm=[0, 2, 1, 3]))
        mixed = op("Reshape", op("Transpose", mixed, perm=[0, 2, 1, 3]), joined)
        states = graph.output(f"{layer}.attention.output", mixed, states)
        inner = op("Gelu", graph.dense(f"{layer}.intermediate.dense", states))
        states = graph.output(f"{layer}.output", inner, states)
    graph.nodes.append(helper.make_node("Identity", [states], ["last_hidden_state"]))
    declare = helper.make_tensor_value_info
    shape = ["batch", "tokens"]
    made = helper.make_graph(
        graph.nodes,
        "bert",
        [declare(name, TensorProto.INT64, shape) for name in (*inputs.values(), "attention_mask")],
        [declare("last_hidden_state", TensorProto.FLOAT, [*shape, width])],
        graph.tensors,
    )
    model = helper.make_model(made, opset_imports=[helper.make_opsetid("", 20)], ir_version=9)
    return bytes(model.SerializeToString())


if __name__ == "__main__":
    Path(sys.argv[2]).write_bytes(bert_graph(Path(sys.argv[1])))
