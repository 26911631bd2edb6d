"""The arguments that name a user in the commands about their data."""

from __future__ import annotations

from typing import Final

import click

from node.cli.command_group import combined

user_options: Final = combined(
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
"""The user's id, and the agent or project whose user it is."""
