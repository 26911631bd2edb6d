"""The agents and projects that have a user's id, as an officer is shown them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from node.api.results import Result
from storage.errors import Conflict


class UserOwner(Result):
    """A project, or an agent outside of one, with the names of the nodes that have its data.

    A call chooses it by giving its `key` as `project` or `agent_id`.
    """

    kind: Literal["agent", "project"]
    id: str
    name: str
    key: str  # its name if that identifies it on this node, else its id
    nodes: list[str]


class AmbiguousUser(Conflict):
    """Unrelated agents or projects have the id, so it may mean different people."""

    code = "user_ambiguous"

    def __init__(self, choices: Sequence[UserOwner]) -> None:
        places = "; ".join(f"the {x.kind} {x.name} on {', '.join(x.nodes)}" for x in choices)
        super().__init__(
            f"this id may mean different people, since it is used by {places}. Nothing was done: "
            "choose an agent, a project or all agents"
        )
        self.choices = [*choices]
