"""Models from a hub: which files are taken, and what a wrong name says."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from node.embed.catalog import NamedModel, PinnedFile
from node.embed.model_files import STAGING, fetch_model, fetch_named, is_intact
from storage.errors import InvalidInput, Unavailable
from tests.support.model_hub import REVISION, Hub, open_hub

REPOSITORIES = {
    "ann/both": {
        "onnx/model.onnx": b"whole",
        "onnx/model_quantized.onnx": b"small",
        "tokenizer.json": b"{}",
    },
    "ann/large": {
        "onnx/model.onnx": b"graph\n\x08location\x12\x0fmodel.onnx_data",
        "onnx/model.onnx_data": b"weights",
        "tokenizer.json": b"{}",
        "1_Pooling/config.json": b'{"pooling_mode": "cls"}',
        "sentence_bert_config.json": b'{"max_seq_length": 256}',
    },
    "bob/export": {
        "model.onnx": b"graph",
        "tokenizer.json": b"{}",
        "config.json": b'{"_name_or_path": "ann/large"}',
    },
    "bob/local": {
        "model.onnx": b"graph",
        "tokenizer.json": b"{}",
        "config.json": b'{"_name_or_path": "/home/bob/model"}',
    },
    "ann/half": {"model.onnx": b"\n\x08location\x12\x05w.bin", "tokenizer.json": b"{}"},
    "ann/torch": {"model.safetensors": b"weights", "tokenizer.json": b"{}"},
}


@pytest.fixture(scope="module")
def server() -> Iterator[Hub]:
    with open_hub(REPOSITORIES) as opened:
        yield opened


@pytest.fixture
def hub(server: Hub) -> str:
    server.downloads.clear()
    return server.url


def test_the_smaller_export_is_saved_where_the_node_looks(hub: str, tmp_path: Path) -> None:
    fetch_model("ann/both", tmp_path / "models" / "both", hub)
    files = {each.name: each.read_bytes() for each in (tmp_path / "models" / "both").iterdir()}
    assert files == {"model.onnx": b"small", "tokenizer.json": b"{}"}
    assert [each.name for each in (tmp_path / "models").iterdir()] == ["both"]


RECIPE = {"1_Pooling/config.json", "sentence_bert_config.json"}


@pytest.mark.parametrize(
    ("name", "more"),
    [("ann/large", {"model.onnx_data", *RECIPE}), ("bob/export", RECIPE), ("bob/local", set())],
)
def test_weights_and_configuration_are_fetched_too(
    hub: str, tmp_path: Path, name: str, more: set[str]
) -> None:
    folder = tmp_path / "model"
    fetch_model(name, folder, hub)
    files = {str(each.relative_to(folder)) for each in folder.rglob("*") if each.is_file()}
    assert files == {"model.onnx", "tokenizer.json", *more}


@pytest.mark.parametrize(
    "name, reason",
    [
        ("ann/half", "has no w.bin"),
        ("ann/torch", "no onnx/model.onnx"),
        ("ann/none", "there is no model"),
        ("a b/c", "OWNER/MODEL"),
    ],
)
def test_a_name_without_an_onnx_model_is_refused(
    hub: str, tmp_path: Path, name: str, reason: str
) -> None:
    with pytest.raises(InvalidInput, match=reason):
        fetch_model(name, tmp_path / "model", hub)
    assert list(tmp_path.iterdir()) == []


def test_a_refusal_is_named_and_leaves_nothing(hub: str, tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match=r"ann/locked was not downloaded: \S+ refused .* 403"):
        fetch_model("ann/locked", tmp_path / "models" / "locked", hub)
    assert list(tmp_path.iterdir()) == []


def test_a_rejected_download_leaves_the_earlier_one(hub: str, tmp_path: Path) -> None:
    def reject(folder: Path) -> None:
        raise InvalidInput(f"{folder.name} is of no use")

    fetch_model("ann/both", tmp_path / "m", hub)
    with pytest.raises(InvalidInput, match="m is of no use"):
        fetch_model("ann/large", tmp_path / "m", hub, reject)
    assert (tmp_path / "m" / "model.onnx").read_bytes() == b"small"
    assert [each.name for each in tmp_path.iterdir()] == ["m"]


WHOLE = PinnedFile("ann/both", REVISION, "onnx/model.onnx", 5, hashlib.sha256(b"whole").hexdigest())
NAMED = NamedModel("tiny", "tiny@3#0", {"model.onnx": WHOLE, "ours.py": Path(__file__)})


def test_simultaneous_downloads_fetch_the_pinned_revision_once(
    server: Hub, hub: str, tmp_path: Path
) -> None:
    folder = tmp_path / "models" / "tiny"
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: fetch_named(NAMED, folder, hub), range(3)))
    assert is_intact(NAMED, folder)
    assert server.downloads == [f"/ann/both/resolve/{REVISION}/onnx/model.onnx"]


def test_a_download_repairs_damage_and_removes_what_a_killed_one_left(
    hub: str, tmp_path: Path
) -> None:
    for left in (tmp_path / STAGING / "ready" / "tiny", tmp_path / "tiny.part", tmp_path / "tiny"):
        left.mkdir(parents=True)
        (left / "model.onnx").write_bytes(b"who")
    assert not is_intact(NAMED, tmp_path / "tiny")
    fetch_named(NAMED, tmp_path / "tiny", hub)
    assert is_intact(NAMED, tmp_path / "tiny")
    assert [each.name for each in tmp_path.iterdir()] == ["tiny"]


def test_a_file_with_another_checksum_is_refused(hub: str, tmp_path: Path) -> None:
    other = replace(NAMED, files={"model.onnx": replace(WHOLE, sha256="0" * 64)})
    with pytest.raises(Unavailable, match="expected checksum"):
        fetch_named(other, tmp_path / "tiny", hub)
    assert list(tmp_path.iterdir()) == []
