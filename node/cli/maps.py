"""`mnemesh map`: a low-dimensional projection of memory vectors."""

from __future__ import annotations

import time
from typing import Any, Final

import click
from rich.console import Console

from node.cli.command_group import agent_option, json_option
from node.cli.command_help import Command
from node.cli.filter_options import filter_options, query_filters
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import one_line, print_json, table

PAUSE_S: Final = 0.5


@click.command("map", cls=Command)
@click.argument("text", default="")
@click.option("--3d", "is_solid", is_flag=True, help="Use three dimensions.")
@filter_options
@agent_option
@json_option
@with_node
def memory_map(
    node: Node, text: str, is_solid: bool, agent: str | None, as_json: bool, **filters: Any
) -> None:
    """Print an agent's memories as points, with similar memories close together.

    Coordinates range from -210 to 210. --json also includes links between neighbours, for plotting.
    The first call takes a few seconds. The projection is PCA, or UMAP if `umap-learn` is installed,
    which keeps clusters together.

    With TEXT, only memories containing it are printed. Filters never change the positions.

    \b
    Examples:
      mnemesh map --json | jq .edges
      mnemesh map harbour --tag travel
    """
    dimensions = 3 if is_solid else 2
    conditions = query_filters(filters)
    with Console(stderr=True).status("computing the map"):
        answer = _wait_for_map(
            node, dimensions=dimensions, agent_id=agent, q=text or None, **conditions
        )
    if as_json:
        print_json(answer)
        return
    axes = ("x", "y", "z")[:dimensions]
    table(
        (*axes, "id", "text"),
        [
            (*(f"{one[axis]:.0f}" for axis in axes), one["id"], one_line(one["content"]))
            for one in answer["nodes"]
        ],
    )


def _wait_for_map(node: Node, **arguments: Any) -> Any:
    while (answer := node.call(Api.map_memories, **arguments))["status"] != "ready":
        time.sleep(PAUSE_S)
    return answer


COMMANDS = (memory_map,)
