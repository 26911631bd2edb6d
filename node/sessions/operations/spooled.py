"""Makes the write that an adapter has left in the spool, as the owner of the workspace."""

from __future__ import annotations

from typing import Any

from node.access.authority import TRUSTED_LOCAL
from node.api.inputs import parse
from node.api.operation import Call, Operation
from node.memory.operations.writes import remember
from node.services import Services
from node.sessions.operations.sessions import append_turns
from node.sessions.spool import Write
from storage.errors import Conflict


async def make_write(services: Services, write: Write) -> None:
    """Raises as the operation does, and Conflict if a host's agent is in another project."""
    operation: Operation[Any, Any] = remember if write.operation == "remember" else append_turns
    call = Call(services, services.authority, TRUSTED_LOCAL, operation)
    if write.project is not None:
        agent = call.agent(write.agent_id)
        if agent.project_id != call.project(write.project):
            raise Conflict(f"the agent {agent.name} is not in the project {write.project}")
    fields = write.fields | {"agent_id": write.agent_id, "user_id": write.user_id}
    await call.run(parse(operation.input_type, fields))
