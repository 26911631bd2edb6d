"""Models by name: `init --model`, `model get`, and the node's reading of the name."""

from __future__ import annotations

import hashlib
import os
import re
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner
from huggingface_hub import constants

import mnemesh
from mnemesh.client.exceptions import InvalidArgument
from node.cli.daemon import create_workspace
from node.cli.main import cli
from node.cli.model_choice import create_for_project
from node.config.load import load_config
from node.embed import catalog
from node.embed.choose import open_embedder
from node.embed.embedder import load_bundled
from node.embed.onnx import load_onnx
from node.embed.onnx_model import external_data, import_runtime
from node.process.workspace import Workspace
from storage.errors import StartRefused
from tests.support.model_hub import REVISION, Hub, open_hub
from tests.support.onnx_models import write_encoder


@pytest.fixture
def tiny(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A model named `tiny` on a hub; yields its entry."""
    source = write_encoder(tmp_path / "tiny-v1", {"a": [1, 0, 0]})
    files = {each.name: each.read_bytes() for each in source.iterdir()}
    pinned = {
        name: catalog.PinnedFile(
            "ann/tiny", REVISION, name, len(body), hashlib.sha256(body).hexdigest()
        )
        for name, body in files.items()
    }
    entry = catalog.NamedModel("tiny", load_onnx(source).model_id, pinned)
    monkeypatch.setitem(catalog.MODELS, "tiny", entry)
    with open_hub({"ann/tiny": files}) as hub:
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, hub.url)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", hub.url)
        yield entry


def run(root: Path, *arguments: str):
    return CliRunner().invoke(cli, [*arguments, "--path", str(root)])


async def model_of(root: Path) -> str:
    settings = load_config(root, os.environ).config.embedding.settings(root / "models")
    async with open_embedder(settings, {}) as embedder:
        return embedder.model_id


async def test_a_workspace_with_a_named_model_can_move(tiny, tmp_path: Path) -> None:
    assert "downloading tiny" in run(tmp_path / "ws", "init", "--model", "tiny").stderr
    moved = (tmp_path / "ws").rename(tmp_path / "moved")
    again = run(moved, "init", "--model", "tiny")
    assert (again.exit_code, again.stderr) == (0, "")
    assert await model_of(moved) == tiny.model_id


@pytest.mark.parametrize("needed", [None, "Bearer saved"])
def test_a_saved_token_is_sent_only_to_a_hub_that_needs_it(
    tiny, tmp_path: Path, monkeypatch, needed
) -> None:
    monkeypatch.setenv("HF_TOKEN", "saved")
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", False)
    monkeypatch.setattr(Hub, "authorization", needed)
    result = run(tmp_path / "ws", "init", "--model", "tiny")
    assert result.exit_code == 0, result.stderr


def test_the_runtime_is_imported_with_its_telemetry_off(monkeypatch) -> None:
    monkeypatch.delenv("ORT_DISABLE_TELEMETRY")
    monkeypatch.setattr(
        "node.embed.onnx_model.import_module", lambda _: os.environ.get("ORT_DISABLE_TELEMETRY")
    )
    assert import_runtime("a test") == "1"


async def test_a_folder_works_too(tiny, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert run(tmp_path / "ws", "init", "--model", "tiny-v1").exit_code == 0
    monkeypatch.chdir("/")
    assert await model_of(tmp_path / "ws") == tiny.model_id


async def test_missing_or_changed_files_name_the_command_that_repairs_them(
    tiny, tmp_path: Path
) -> None:
    run(root := tmp_path / "ws", "init", "--model", "tiny")
    folder = write_encoder(root / "models" / "tiny-v1", {"a": [0, 1, 0]})
    with pytest.raises(StartRefused, match="are not tiny; run `mnemesh model get tiny`"):
        await model_of(root)
    folder.rename(tmp_path / "elsewhere")
    with pytest.raises(StartRefused, match=r"tiny is not in .*model get tiny"):
        await model_of(root)
    assert run(root, "model", "get", "tiny").exit_code == 0
    assert await model_of(root) == tiny.model_id


def test_a_used_workspace_keeps_its_model(tiny, tmp_path: Path) -> None:
    run(root := tmp_path / "ws", "init")
    (root / "memory" / "pg").mkdir()
    before = (root / "agent.yaml").read_text()
    result = run(root, "init", "--model", "tiny")
    assert result.exit_code == 1
    assert "already uses the model bundled; to switch, run `mnemesh model use tiny" in result.stderr
    assert (root / "agent.yaml").read_text() == before


@pytest.mark.parametrize(
    ("cause", "said"), [("hub", "refused it with HTTP 403"), ("extra", "pip install onnxruntime")]
)
def test_a_failure_says_what_to_do_and_configures_nothing(
    tiny, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cause: str, said: str
) -> None:
    if cause == "extra":
        monkeypatch.setitem(sys.modules, "onnxruntime", None)
    tiny.files["model.onnx"] = replace(tiny.files["model.onnx"], repository="ann/locked")
    result = run(tmp_path / "ws", "init", "--model", "tiny")
    assert result.exit_code == 1
    assert said in result.stderr
    assert not (tmp_path / "ws").exists()


@pytest.mark.parametrize(
    ("offered", "has_run", "is_adopted"),
    [("{}", False, True), ("{}", True, False), ("{}0", False, False), ("ann/tiny", False, False)],
)
def test_only_a_new_workspace_adopts_a_model_and_only_a_known_one(
    tiny, tmp_path: Path, offered: str, has_run: bool, is_adopted: bool
) -> None:
    workspace = Workspace(tmp_path / "ws")
    if has_run:
        workspace.prepare()
        workspace.pg.mkdir()
    create = partial(create_workspace, workspace, 0)
    create_for_project(workspace, offered.format(tiny.model_id), create)
    assert workspace.models.exists() == is_adopted
    model = load_config(workspace.root, {}).config.embedding.model
    assert model == ("tiny" if is_adopted else None)


def test_a_member_with_another_model_is_told_the_command() -> None:
    minilm = catalog.MODELS["minilm"].model_id
    assert catalog.how_to_match(catalog.BUNDLED_ID, minilm) == (
        "run `mnemesh model use minilm` here, or `mnemesh model use bundled` on that node"
    )
    assert "evil" not in catalog.how_to_match(minilm, "evil/model@3#0")


def test_open_raises_for_an_unknown_model(tmp_path: Path) -> None:
    with pytest.raises(InvalidArgument, match=r"^there is no model 'mini'; choose bundled, minilm"):
        mnemesh.open(tmp_path / "ws", model="mini")


def test_the_names_stand_for_fixed_files() -> None:
    assert catalog.name_of(load_bundled().model_id) == "bundled"
    for model in catalog.MODELS.values():
        pinned = [each for each in model.files.values() if isinstance(each, catalog.PinnedFile)]
        assert all(re.fullmatch("[0-9a-f]{40}", each.revision) for each in pinned)
    graph = catalog.MODELS["multilingual"].files["model.onnx"]
    assert external_data(graph) == ["model.safetensors"]
    assert hashlib.sha256(graph.read_bytes()).hexdigest()[:16] == "3a278b32e60c5806"


def test_a_download_turns_the_telemetry_of_the_hub_off(tiny, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("HF_HUB_DISABLE_TELEMETRY", "0")
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", False)
    assert run(tmp_path / "ws", "init", "--model", "tiny").exit_code == 0
    assert (os.environ["HF_HUB_DISABLE_TELEMETRY"], constants.HF_HUB_DISABLE_TELEMETRY) == (
        "1",
        True,
    )
