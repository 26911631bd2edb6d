"""Moves an agent from one node of `mesh.py` to another."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from node.access.authority import Credential
from node.access.tokens import Permission
from node.agents.operations.agents import AdoptInput, MoveInput, adopt_agent, move_agent
from node.api.inputs import parse
from node.api.operation import Call, Operation
from storage.model import AgentProfile
from tests.support.mesh import MeshNode

ADMIN = Credential("admin", "admin", frozenset({Permission.ADMIN}), "all")


def call(node: MeshNode, operation: Operation[Any, Any]) -> Call:
    return Call(node.services, node.services.authority, ADMIN, operation)


async def moved(node: MeshNode, agent: AgentProfile, to: MeshNode) -> list[bytes]:
    """The lines of the file that `mnemesh agent move` writes, without their number at its end."""
    given = MoveInput(name=agent.name, to=to.id.hex())
    reply = await move_agent.handler(call(node, move_agent), given)
    assert reply.stream is not None
    *lines, end = b"".join([part async for part in reply.stream]).splitlines()
    assert json.loads(end) == {"memories": len(lines) - 1}
    return lines


async def adopted(node: MeshNode, lines: Sequence[bytes], **changes: Any) -> AgentProfile | None:
    """What `mnemesh agent adopt` sends for the lines of a file."""
    first, *memories = map(json.loads, lines)
    for body in ({"memories": memories}, {}):
        given = parse(AdoptInput, first | changes | body)
        taken = await adopt_agent.handler(call(node, adopt_agent), given)
        assert taken.refused == 0
    return None if taken.agent is None else node.services.agents.resolve(taken.agent.id)
