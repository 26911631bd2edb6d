"""The arguments that name a user in the commands about their data."""

from __future__ import annotations

from typing import Final

import click

from node.cli.calls import value_of
from node.cli.command_group import combined

_id_argument: Final = click.argument("user_id", metavar="ID")
_agent_option: Final = click.option(
    "--agent",
    "agent_id",
    metavar="NAME_OR_ID",
    help="The agent that stores the user's data; default: the token's agent or project, else the "
    "one that has the id.",
)
_project_option: Final = click.option(
    "--project", metavar="NAME_OR_ID", help="All agents of this project, instead of one agent."
)
USER_ID: Final[str] = value_of("user_id", _id_argument)
AGENT_OF_USER: Final[str | None] = value_of("agent_id", _agent_option)
PROJECT_OF_USER: Final[str | None] = value_of("project", _project_option)

user_options: Final = combined(_id_argument, _agent_option, _project_option)
"""The user's id, and the agent or project whose user it is."""
