"""The arguments that name a user in the commands about their data."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeVar

import click

F = TypeVar("F", bound=Callable[..., Any])

_PARAMETERS: Final = (
    click.argument("user_id", metavar="ID"),
    click.option(
        "--agent",
        "agent_id",
        metavar="NAME_OR_ID",
        help="The agent that stores the user's data; default: the token's or the node's own.",
    ),
    click.option(
        "--project", metavar="NAME_OR_ID", help="All agents of this project, instead of one agent."
    ),
)


def user_options(command: F) -> F:
    """Add the user's id, and the agent or project whose user it is."""
    for parameter in reversed(_PARAMETERS):
        command = parameter(command)
    return command
