"""An officer's calls to the nodes of a `Town`, without a transport."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

from node.access.authority import TRUSTED_LOCAL
from node.api.inputs import parse
from node.api.operation import Call
from node.api.results import encode
from node.api.table import OPERATIONS
from tests.support.mesh import MeshNode


async def call(node: MeshNode, name: str, /, **fields: Any) -> Any:
    """The JSON of an operation's result, or its bytes."""
    operation = OPERATIONS[name]
    made = Call(node.services, node.services.authority, TRUSTED_LOCAL, operation)
    reply = await made.reply(parse(operation.input_type, fields))
    if reply.raw is not None:
        return reply.raw
    if reply.stream is None:
        return json.loads(encode(reply.body))
    return b"".join([piece async for piece in reply.stream])


async def note(node: MeshNode, agent: str, text: str, **fields: Any) -> str:
    fields = {"user_id": "cara"} | fields
    return str((await call(node, "remember", agent_id=agent, content=text, **fields))["id"])


def allow(node: MeshNode, officers: MeshNode) -> None:
    context = node.mesh.replica.erasure
    context.settings = replace(context.settings, officer_nodes=frozenset([officers.id]))
