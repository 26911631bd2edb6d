"""Requests of another agent: by the client of the A2A SDK, and as plain JSON-RPC."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any
from uuid import uuid4

import httpx
from a2a.client.client import Client, ClientConfig
from a2a.client.client_factory import ClientFactory
from a2a.helpers.proto_helpers import get_data_parts, new_data_part
from a2a.types import a2a_pb2 as types

from tests.support.services import Edge

JSONRPC = "JSONRPC"
REST = "HTTP+JSON"


@asynccontextmanager
async def a2a_client(
    edge: Edge, binding: str = JSONRPC, *, streaming: bool = True, token: str | None = None
) -> AsyncIterator[Client]:
    """The SDK's client on the running server; for the asyncio loop."""
    headers = edge.admitted if token is None else {"Authorization": f"Bearer {token}"}
    async with httpx.AsyncClient(verify=False, headers=headers, timeout=60) as http:
        config = ClientConfig(
            httpx_client=http, supported_protocol_bindings=[binding], streaming=streaming
        )
        yield await ClientFactory(config).create_from_url(edge.url)


def message(skill: str, **given: Any) -> types.SendMessageRequest:
    """A message for a skill."""
    part = new_data_part({"skill": skill} | given)
    return types.SendMessageRequest(
        message=types.Message(message_id=str(uuid4()), role=types.ROLE_USER, parts=[part])
    )


def answer_in(task: types.Task) -> dict[str, Any]:
    """The data of the only artifact of a task."""
    (artifact,) = task.artifacts
    (found,) = get_data_parts(artifact.parts)
    data: dict[str, Any] = found
    return data


async def rpc(
    edge: Edge, method: str, params: Mapping[str, Any], *, version: str = "1.0", **options: Any
) -> dict[str, Any]:
    """The result of a method, or the whole answer to a refused one."""
    body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    answer = await edge.post("/a2a/jsonrpc", body, headers={"A2A-Version": version}, **options)
    found: dict[str, Any] = answer.json()
    return found.get("result", found)


async def task(edge: Edge, skill: str, given: Mapping[str, Any], **options: Any) -> dict[str, Any]:
    """The task that a message for a skill makes; of a refused request its answer."""
    part = {"data": {"skill": skill, **given}}
    sent = {"messageId": str(uuid4()), "role": "ROLE_USER", "parts": [part]}
    answer = await rpc(edge, "SendMessage", {"message": sent}, **options)
    found: dict[str, Any] = answer.get("task", answer)
    return found


def refused_for(answered: Mapping[str, Any]) -> str:
    """The code for which a task was refused; empty for one that was not."""
    if "status" not in answered:
        return str(answered["code"])
    notes = answered["status"].get("message", {"parts": []})["parts"]
    return next((each["data"]["code"] for each in notes if "code" in each.get("data", {})), "")
