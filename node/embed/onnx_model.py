"""Loads a transformer from a local folder and runs it with the optional onnxruntime.

Shared by the ONNX embedder and the reranker. Downloads nothing; `mnemesh model get` does.
"""

from __future__ import annotations

import json
import math
import mmap
import os
import re
import threading
from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path, PurePosixPath
from types import ModuleType
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt
import psutil
import trio
from tokenizers import Encoding

from node.embed.embedder import EmbeddingFailed, Vectors, read_tokenizer
from storage.errors import InvalidInput, StartRefused

MODEL: Final = "model.onnx"
TOKENIZER: Final = "tokenizer.json"
_INPUTS: Final = frozenset({"input_ids", "attention_mask", "token_type_ids", "position_ids"})
_LOCATION: Final = re.compile(rb"\x0a\x08location\x12(?=([\x01-\x7f].{1,127}))", re.DOTALL)
"""The protobuf entry by which a tensor names its external data file: a length, then the name."""
_QUANTISING: Final = re.compile(rb"DynamicQuantize(?:Linear|MatMul)")
"""The operators that scale their input by its largest value."""
CPU_QUOTA: Final = Path("/sys/fs/cgroup/cpu.max")

Mask: TypeAlias = npt.NDArray[np.int64]
Run: TypeAlias = Callable[[str, Sequence[Encoding]], tuple[Vectors, Mask]]
"""Computes the named output for tokenised texts; also returns their attention mask."""


class OnnxModel:
    """An inference session with its tokenizer. Loading blocks for up to seconds.

    `setting` is the configuration key that errors name. With `parallel`, a quantised model divides
    its threads among several runs. Raises StartRefused for a missing file or package, and for a
    file that cannot be loaded.
    """

    def __init__(
        self, folder: Path, setting: str, threads: int | None = None, *, parallel: bool = False
    ) -> None:
        self.folder = folder
        self.setting = setting
        self.file = next(
            (each for each in (folder / MODEL, folder / "onnx" / MODEL) if each.is_file()),
            folder / MODEL,
        )
        self._require(self.file, folder / TOKENIZER)
        self._runtime = import_runtime(setting)
        try:
            self.data_files = [self.file.parent / name for name in external_data(self.file)]
            self.is_quantised = bool(_scan(self.file, _QUANTISING))
            """Whether the result for a text depends on the other texts of its run."""
        except (InvalidInput, OSError) as error:
            raise StartRefused(f"{setting}: {error}") from error
        self._require(*self.data_files)
        self.tokenizer = read_tokenizer(folder / TOKENIZER, setting)
        self._pad_id = (self.tokenizer.padding or {}).get("pad_id", 0)
        self.tokenizer.no_padding()
        self.tokenizing = threading.Lock()
        options = self._runtime.SessionOptions()
        threads = threads or usable_cores()
        self.lanes = threads // 2 + 1 if parallel and self.is_quantised else 1
        """Runs at a time. Each has its own thread, and they share the remaining threads."""
        options.intra_op_num_threads = threads - self.lanes + 1
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")
        options.log_severity_level = 4  # errors are raised; a cancelled run is none to print
        try:
            self._session = self._runtime.InferenceSession(
                str(self.file), options, providers=["CPUExecutionProvider"]
            )
        except Exception as error:  # the library's errors share no importable base
            raise StartRefused(f"{setting}: {self.file} cannot be loaded: {error}") from error
        self._inputs = [each.name for each in self._session.get_inputs()]
        if unknown := sorted(set(self._inputs) - _INPUTS):
            raise StartRefused(f"{setting}: the model asks for an input {unknown[0]}")
        self.outputs: dict[str, list[object]] = {
            each.name: each.shape for each in self._session.get_outputs()
        }
        self._limiter = trio.CapacityLimiter(self.lanes)

    def read_config(self, name: str) -> dict[str, Any]:
        """A JSON object from the model's folder; empty if the file does not exist."""
        path = self.folder / name
        try:
            found = json.loads(path.read_bytes())
        except FileNotFoundError:
            return {}
        except (OSError, ValueError) as error:
            raise StartRefused(f"{self.setting}: {path} cannot be read: {error}") from error
        if not isinstance(found, dict):
            raise StartRefused(f"{self.setting}: {path} must contain a JSON object")
        return found

    async def in_thread[T](self, work: Callable[[Run], T]) -> T:
        """Call `work` in a worker thread, as soon as a lane is free.

        A cancelled call returns at once. It leaves the queue or, if it has started, its inference
        stops at the next operator. Raises EmbeddingFailed when the model fails.
        """
        options = self._runtime.RunOptions()
        options.log_severity_level = 4

        def run(output: str, encodings: Sequence[Encoding]) -> tuple[Vectors, Mask]:
            columns = self._columns(encodings)
            feed = {name: columns[name] for name in self._inputs}
            try:
                (found,) = self._session.run([output], feed, options)
            except Exception as error:  # the library's errors share no importable base
                raise EmbeddingFailed(
                    f"{self.setting}: the model failed on {columns['input_ids'].shape[1]} tokens"
                ) from error
            return np.asarray(found, np.float32), columns["attention_mask"]

        try:
            return await trio.to_thread.run_sync(
                work, run, abandon_on_cancel=True, limiter=self._limiter
            )
        finally:
            options.terminate = True

    def _columns(self, encodings: Sequence[Encoding]) -> dict[str, Mask]:
        """Every supported input, padded on the right."""
        shape = (len(encodings), max(map(len, encodings)))
        ids = np.full(shape, self._pad_id, np.int64)
        mask = np.zeros(shape, np.int64)
        types = np.zeros(shape, np.int64)
        for row, each in enumerate(encodings):
            ids[row, : len(each)] = each.ids
            types[row, : len(each)] = each.type_ids
            mask[row, : len(each)] = 1
        return {
            "input_ids": ids,
            "attention_mask": mask,
            "token_type_ids": types,
            "position_ids": np.arange(shape[1]) * mask,
        }

    def _require(self, *paths: Path) -> None:
        for path in paths:
            if not path.is_file():
                raise StartRefused(
                    f"{self.setting}: {path} is missing; `mnemesh model get` downloads a model"
                )


def import_runtime(needed_by: str) -> ModuleType:
    """Import onnxruntime. Raises StartRefused if it is not installed."""
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # since 1.29 it reports to its maker on import
    try:
        return import_module("onnxruntime")
    except ImportError as error:
        raise StartRefused(
            f"{needed_by} needs onnxruntime, which is in the extra `onnx`: pip install onnxruntime"
        ) from error


def usable_cores() -> int:
    """Physical cores, within the process's affinity and its container's quota.

    onnxruntime's own default counts all cores of the host, whose threads a container throttles.
    """
    cores = psutil.cpu_count(logical=False) or os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):
        cores = min(cores, len(os.sched_getaffinity(0)))
    try:
        quota, period = map(int, CPU_QUOTA.read_text().split())
    except (OSError, ValueError):  # no container, or `max`
        return cores
    return min(cores, math.ceil(quota / period))


def external_data(model: Path) -> list[str]:
    """The sorted names of the files that hold a model's weights, relative to the model file.

    Scans the bytes, because parsing them would need the `onnx` package. Raises InvalidInput for a
    name outside the model's folder.
    """
    found = {each[1 : 1 + each[0]] for each in _scan(model, _LOCATION)}
    names = sorted(each.decode("utf-8", "replace") for each in found)
    for path in map(PurePosixPath, names):
        if path.is_absolute() or ".." in path.parts:
            raise InvalidInput(f"{model} refers to {path}, which is outside its folder")
    return names


def _scan(model: Path, pattern: re.Pattern[bytes]) -> list[bytes]:
    if model.stat().st_size == 0:
        return []
    with model.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        return pattern.findall(data)
