"""Commands for embedding and reranking models, which are kept in the workspace."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import (
    CommandGroup,
    Failure,
    existing_workspace,
    json_option,
    no_workspace,
    node_options,
    path_option,
    read_config,
    with_path,
)
from node.cli.model_choice import (
    ChosenModel,
    choose_model,
    download_repository,
    has_run,
    warn_of_members,
)
from node.cli.node_api import START_S, Api, Node, await_ready, given_url, is_away
from node.cli.terminal import memory_count, print_json
from node.embed.catalog import label_of
from node.process.workspace import Workspace

POLL_S: Final = 0.25
RESTART_S: Final = 60.0
"""Seconds for which `--wait` waits for a node that does not answer."""


@click.group("model", cls=CommandGroup)
def model() -> None:
    """Choose the embedding model, or download a reranker.

    \b
    bundled       the default: fast, and needs no download
    minilm        English; better at finding what is worded differently (24 MB)
    multilingual  about 50 languages, also from one to another (480 MB)

    The last two need onnxruntime and more CPU; docs/performance.md compares them.

    \b
    Example:
      mnemesh model use minilm
    """


@model.command("use")
@click.argument("name", metavar="MODEL")
@click.option("--query-prefix", default="", metavar="TEXT", help="Put before each query.")
@click.option("--document-prefix", default="", metavar="TEXT", help="Put before each memory.")
@click.option("--wait", is_flag=True, help="Show progress, and return when the node has switched.")
@json_option
@node_options
def use_model(
    name: str,
    query_prefix: str,
    document_prefix: str,
    wait: bool,
    as_json: bool,
    path: str | None,
    url: str | None,
    token: str | None,
) -> None:
    """Embed all memories with another model, and switch to it.

    MODEL is bundled, minilm, multilingual, a folder, or OWNER/MODEL for an ONNX model on
    huggingface.co; it is downloaded if needed. The prefixes are for models whose card asks for
    them. With --url, the model must be on that machine already.

    A running node keeps serving with its old model, and `mnemesh status` shows the progress. Then
    it pauses for a few seconds, switches, and updates agent.yaml. Without a running node, this
    command does the work. Either way an interrupted switch resumes. All members of a project need
    the same model.

    \b
    Examples:
      mnemesh model use minilm
      mnemesh model use ./e5-small --query-prefix 'query: ' --document-prefix 'passage: ' --wait
    """
    if not given_url(path, url):
        workspace = existing_workspace(path)
        chosen = choose_model(workspace, name)
        name = chosen.argument
        if workspace.running_pid() is None:
            _use_while_stopped(workspace, chosen, (query_prefix, document_prefix), as_json)
            return
    node = await_ready(path, url, token, START_S)
    state = node.call_long(
        Api.use_model, model=name, query_prefix=query_prefix, document_prefix=document_prefix
    )
    if state["switch"]:
        wanted = state["switch"]["model"]
        members = node.call(Api.members)["members"]
        warn_of_members(sum(each["model"] not in (wanted, wanted[:64]) for each in members))
    if wait and state["switch"]:
        state = _follow(partial(await_ready, path, url, token, RESTART_S), state["switch"])
    if as_json:
        print_json(state)
    elif switch := state["switch"]:
        click.echo(
            f"embedding {memory_count(switch['total'])} with {label_of(switch['model'])} in the "
            f"background; until then the node uses {label_of(state['model'])}\n"
            "`mnemesh status` shows the progress, and `mnemesh model cancel` ends it"
        )
    else:
        click.echo(f"the node uses {label_of(state['model'])}")


def _use_while_stopped(
    workspace: Workspace, chosen: ChosenModel, prefixes: tuple[str, str], as_json: bool
) -> None:
    from node.cli.maintenance import switch_stopped
    from node.config.model_keys import ModelKeys
    from node.workers.embedding_migration import PRECOMPUTED

    if read_config(workspace).embedding.provider == "precomputed":
        raise Failure(PRECOMPUTED)
    if not (workspace.root / "agent.yaml").exists() and not has_run(workspace):
        raise Failure(no_workspace(workspace))
    model_id = switch_stopped(
        str(workspace.root), ModelKeys.of(chosen.argument, *prefixes), as_json
    )
    if as_json:
        print_json({"model": model_id, "switch": None})


def _follow(connect: Callable[[], Node], switch: dict[str, Any]) -> dict[str, Any]:
    """Show the progress of a switch until it has ended; returns the node's last answer."""
    from node.cli.progress import shown_progress

    wanted = switch["model"]
    node = connect()
    with shown_progress("embedding", lambda: switch["total"], switch["done"]) as advance:
        while True:
            time.sleep(POLL_S)
            try:
                state: dict[str, Any] = node.call(Api.get_model)
            except Failure as error:  # the node starts again to switch
                if not is_away(error):
                    raise
                node = connect()
                continue
            if state["model"] == wanted:
                advance(switch["total"] - switch["done"])
                return state
            if state["switch"] is None or state["switch"]["model"] != wanted:
                raise Failure(f"the switch to {label_of(wanted)} was cancelled")
            if state["switch"]["error"]:
                raise Failure(f"{state['switch']['error']}\nThe node keeps trying.")
            advance(state["switch"]["done"] - switch["done"])
            switch = state["switch"]


@model.command("cancel")
@json_option
@node_options
def cancel_switch(as_json: bool, path: str | None, url: str | None, token: str | None) -> None:
    """Cancel a switch of models, and delete the vectors that it has made.

    \b
    Example:
      mnemesh model cancel
    """
    if not given_url(path, url) and existing_workspace(path).running_pid() is None:
        from node.cli.maintenance import cancel_stopped

        answer = cancel_stopped(path)
    else:
        answer = await_ready(path, url, token, START_S).call_long(Api.cancel_model_switch)
    if as_json:
        print_json(answer)
    elif answer["cancelled"] and answer["model"]:
        kept = label_of(answer["model"])
        other = label_of(answer["cancelled"])
        click.echo(f"cancelled the switch to {other}; the node keeps {kept}")
    else:
        click.echo("no switch is running")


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
        folder = chosen.folder
        model_id = chosen.model_id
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
