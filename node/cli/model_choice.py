"""Turns a command's MODEL argument into files in the workspace and keys of agent.yaml."""

from __future__ import annotations

import logging
import os
import re
import shlex
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import click

from node.cli.command_group import Failure, read_config, with_path
from node.embed.catalog import BUNDLED_ID, BUNDLED_NAME, MODELS, NamedModel, name_of
from node.process.workspace import Workspace
from storage.durable_files import locked_folder
from storage.errors import MnemeshError

MEGABYTE: Final = 10**6
POLL_S: Final = 0.2
_REPOSITORY: Final = re.compile(r"\w[\w.-]*/\w[\w.-]*")


@dataclass(frozen=True, slots=True)
class ChosenModel:
    """A model whose files are on this machine."""

    argument: str
    """Its name, or else the absolute path of its folder."""
    model_id: str
    folder: Path | None
    """None for the bundled model."""


def choose_model(workspace: Workspace, given: str, *, may_be_folder: bool = True) -> ChosenModel:
    """Find a model by its name, its folder or `OWNER/MODEL`, and download it if needed.

    Raises Failure or MnemeshError, which say what to do.
    """
    if given == BUNDLED_NAME:
        return ChosenModel(given, BUNDLED_ID, None)
    if named := MODELS.get(given):
        return ChosenModel(given, named.model_id, _download_named(workspace, named))
    folder = Path(os.path.expanduser(given))  # noqa: PTH111 - leaves an unknown `~user` as it is
    if may_be_folder and given and folder.is_dir():
        folder = folder.resolve()
    elif _REPOSITORY.fullmatch(given):
        folder = download_repository(workspace, given, partial(_embedder_id, name=given))
    else:
        names = ", ".join([BUNDLED_NAME, *MODELS])
        other = "an existing folder" if may_be_folder else "OWNER/MODEL"
        raise Failure(f"there is no model {given!r}; choose {names}, or {other}")
    return ChosenModel(str(folder), _embedder_id(folder, given), folder)


def download_repository(workspace: Workspace, name: str, check: Callable[[Path], object]) -> Path:
    """Download the model `OWNER/MODEL`, which `check` may reject; returns its folder."""
    from node.embed.model_files import fetch_model
    from node.embed.onnx_model import import_runtime

    if not _REPOSITORY.fullmatch(name):
        raise Failure(f"{name}: expected a model name of the form OWNER/MODEL")
    import_runtime(f"the model {name}")
    folder = workspace.models / Path(name).name
    with _shown_download(workspace, name, None):
        fetch_model(name, folder, check=check)
    return folder


def create_with_model(workspace: Workspace, given: str, create: Callable[[], None]) -> ChosenModel:
    """Get a model, then `create` the workspace and write the model into its agent.yaml.

    Programs that open a new workspace at the same time take turns. Raises as `choose_model`, and
    Failure if a node has run there with another model.
    """
    is_new = not workspace.root.exists()
    workspace.prepare()
    try:
        chosen = choose_model(workspace, given)
    except BaseException:
        files = {folder / name for folder, _, names in workspace.root.walk() for name in names}
        is_used = workspace.models.exists() or bool(files - {workspace.folders_file})
        if is_new and not is_used:  # by another program meanwhile
            shutil.rmtree(workspace.root)
        raise
    create()
    with locked_folder(workspace.root):
        _configure(workspace, chosen)
    return chosen


def create_for_project(workspace: Workspace, model_id: str, create: Callable[[], None]) -> None:
    """`create` a workspace that joins a project, with the project's model if it has none yet.

    A peer names the model, so only those of the catalog are downloaded. Raises Failure.
    """
    name = name_of(model_id)
    has_choice = has_run(workspace) or read_config(workspace).embedding.provider != "bundled"
    if name is None or name == BUNDLED_NAME or has_choice:
        create()
        return
    try:
        create_with_model(workspace, name, create)
    except MnemeshError as error:
        raise Failure(
            f"the project uses the model {name}, and the ticket was not used: {error}"
        ) from error


def warn_of_members(others: int) -> None:
    """Say what a switch of models means for other members that may keep the old one."""
    if others:
        click.echo(
            f"warning: other members of this node's projects may have another model: {others}. "
            "Members with different models exchange no memories and cannot ask each other, so "
            "this cuts the node off until you run the same command on them.",
            err=True,
        )


def has_run(workspace: Workspace) -> bool:
    """Whether a node has been started in the workspace, so that it may have vectors."""
    return workspace.pg.exists() or any(workspace.logs.glob("*"))


def _configure(workspace: Workspace, chosen: ChosenModel) -> None:
    from node.config.model_keys import ModelKeys

    config = read_config(workspace)
    keys = ModelKeys.of(chosen.argument)
    present = config.embedding
    folder = present.model and os.path.realpath(os.path.expanduser(present.model))  # noqa: PTH111
    if keys.provider == present.provider and (
        chosen.folder is None or keys.model == present.model or str(chosen.folder) == folder
    ):
        return
    if has_run(workspace):
        command = with_path(f"mnemesh model use {shlex.quote(chosen.argument)}", workspace)
        raise Failure(
            f"{workspace.root} already uses the model {present.model or present.provider}; to "
            f"switch, run `{command}`"
        )
    keys.write(workspace.root / "agent.yaml", present)


def _download_named(workspace: Workspace, model: NamedModel) -> Path:
    from node.embed.model_files import fetch_named, is_intact
    from node.embed.onnx_model import import_runtime

    import_runtime(f"the model {model.name}")
    folder = workspace.models / model.folder_name
    if not is_intact(model, folder):
        with _shown_download(workspace, model.name, model.size):
            fetch_named(model, folder)
    return folder


def _embedder_id(folder: Path, name: str) -> str:
    from node.embed.onnx import load_onnx

    embedder = load_onnx(folder)
    if embedder.dimension <= 2:
        raise Failure(f"{name} is a cross-encoder; `mnemesh model get --reranker` downloads one")
    return embedder.model_id


@contextmanager
def _shown_download(workspace: Workspace, name: str, size: int | None) -> Iterator[None]:
    """Show one progress display for all files of a model, in place of the library's own."""
    from huggingface_hub.utils.logging import set_verbosity
    from huggingface_hub.utils.tqdm import disable_progress_bars

    from node.cli.progress import shown_progress
    from node.embed.model_files import staged_bytes

    disable_progress_bars()
    set_verbosity(logging.ERROR)
    total = None if size is None else round(size / MEGABYTE)
    click.echo(f"downloading {name}" + (f" ({total} MB)" if total else ""), err=True)
    ended, shown = threading.Event(), 0

    def follow() -> None:
        nonlocal shown
        while not ended.wait(POLL_S):
            more = max(staged_bytes(workspace.models) // MEGABYTE - shown, 0)
            shown += more
            advance(more)

    with shown_progress("MB downloaded", total) as advance:
        thread = threading.Thread(target=follow, name="download progress")
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()
        advance(max((total or 0) - shown, 0))
