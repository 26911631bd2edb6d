"""Commands for embedding and reranking models, which are kept in the workspace."""

from __future__ import annotations

import shlex
from pathlib import Path

import click

from node.cli.command_group import existing_workspace, json_option, path_option, with_path
from node.cli.model_choice import choose_model, download_repository
from node.cli.terminal import print_json


@click.group("model")
def model() -> None:
    """Choose the embedding model, or download a reranker.

    \b
    bundled       the default: fast, and needs no download
    minilm        English; better at finding what is worded differently (24 MB)
    multilingual  about 50 languages, also from one to another (480 MB)

    The last two need onnxruntime and more CPU; docs/performance.md compares them.

    \b
    Example:
      mnemesh model get minilm
    """


@model.command("get")
@click.argument("name", metavar="MODEL")
@click.option("--reranker", is_flag=True, help="The model is a cross-encoder for `reranker`.")
@path_option
@json_option
def get_model(name: str, reranker: bool, path: str | None, as_json: bool) -> None:
    """Download a model into the workspace, without using it yet.

    MODEL is minilm, multilingual, or OWNER/MODEL for an ONNX model on huggingface.co. Requires the
    onnxruntime package. The node itself never downloads anything.

    \b
    Examples:
      mnemesh model get minilm
      mnemesh model get --reranker Xenova/ms-marco-MiniLM-L-6-v2
    """
    workspace = existing_workspace(path)
    if reranker:
        folder = download_repository(workspace, name, _check_reranker)
        model_id = folder.name
        advice = f"add to agent.yaml:\n\nreranker:\n  model: {folder}\n\nThen restart the node."
    else:
        chosen = choose_model(workspace, name, may_be_folder=False)
        if chosen.folder is None:
            raise click.UsageError("the bundled model needs no download")
        folder, model_id = chosen.folder, chosen.model_id
        command = with_path(f"mnemesh model use {shlex.quote(chosen.argument)}", workspace)
        advice = f"run `{command}`."
    if as_json:
        print_json({"folder": str(folder), "model": model_id})
    else:
        click.echo(f"{name} is in {folder}. To use it, {advice}")


def _check_reranker(folder: Path) -> None:
    from node.embed.reranker import load_reranker
    from node.embed.settings import RerankerSettings

    load_reranker(RerankerSettings(folder))


COMMANDS = (model,)
