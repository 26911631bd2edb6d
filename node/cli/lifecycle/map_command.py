"""`mnemesh map`: a low-dimensional projection of memory vectors."""

from __future__ import annotations

import time
from typing import Any, Final

import click
from rich.console import Console

from node.cli.command_group import agent_option, json_option
from node.cli.filter_options import filter_options, query_filters
from node.cli.node_api import Node, with_node
from node.cli.terminal import one_line, print_json, table

PAUSE_S: Final = 0.5


@click.command("map")
@click.argument("text", default="")
@click.option("--3d", "is_solid", is_flag=True, help="In three dimensions.")
@filter_options
@agent_option
@json_option
@with_node
def memory_map(
    node: Node, text: str, is_solid: bool, agent: str | None, as_json: bool, **filters: Any
) -> None:
    """Print the memories of an agent as points: similar ones are near each other.

    Coordinates are from -210 to 210. --json also has the links of near ones, for a drawing. The
    first call takes some seconds. With `pip install umap-learn` the method is UMAP, which
    keeps groups together; else it is PCA.

    With TEXT only memories that contain it are printed. They stay where they are, as with the
    other filters.

    \b
    Examples:
      mnemesh map --json | jq .edges
      mnemesh map harbour --tag travel
    """
    dimensions = 3 if is_solid else 2
    with Console(stderr=True).status("the map is computed"):
        answer = _ready(
            node, dimensions=dimensions, agent_id=agent, q=text or None, **query_filters(filters)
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


def _ready(node: Node, **wanted: Any) -> Any:
    while (answer := node.get("/api/embeddings/projection", **wanted))["status"] != "ready":
        time.sleep(PAUSE_S)
    return answer


COMMANDS = (memory_map,)
