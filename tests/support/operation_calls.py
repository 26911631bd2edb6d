"""Calls an operation of a node in a mesh, as its operator."""

from __future__ import annotations

import json
from typing import Any

from node.access.authority import TRUSTED_LOCAL
from node.api.inputs import parse
from node.api.operation import Call
from node.api.results import encode
from node.api.table import OPERATIONS
from tests.support.mesh import MeshNode


async def call(node: MeshNode, name: str, **fields: Any) -> Any:
    """The JSON of an operation's result, or the bytes of its stream."""
    operation = OPERATIONS[name]
    made = Call(node.services, node.services.authority, TRUSTED_LOCAL, operation)
    reply = await made.reply(parse(operation.input_type, fields))
    if reply.stream is None:
        return json.loads(encode(reply.body))
    return b"".join([piece async for piece in reply.stream])
