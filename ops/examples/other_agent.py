"""A third-party agent uses a node over A2A (Agent2Agent): `python -m ops.examples.other_agent`.

The client of the A2A SDK (`pip install a2a-sdk httpx`) needs nothing of mnemesh but an address and
a token, which this program reads from MNEMESH_URL and MNEMESH_TOKEN.
"""

from __future__ import annotations

import asyncio
import os
import uuid
from typing import Any

import httpx
from a2a.client import Client, ClientConfig, ClientFactory
from a2a.helpers import get_data_parts, new_data_part
from a2a.types import Message, Role, SendMessageRequest


async def main(url: str, token: str) -> str:
    """Store a fact, and find it by a question; returns the text of the best match."""
    async with httpx.AsyncClient(headers={"Authorization": f"Bearer {token}"}) as http:
        client = await ClientFactory(ClientConfig(httpx_client=http)).create_from_url(url)
        await ask(client, skill="remember", content="The old bridge is closed in May")
        found = await ask(client, skill="recall", query="can I cross the bridge?", limit=1)
        text: str = found["results"][0]["content"]
        return text


async def ask(client: Client, **given: Any) -> dict[str, Any]:
    """The answer to a message for a skill; its fields are those of the HTTP API."""
    message = Message(
        message_id=str(uuid.uuid4()), role=Role.ROLE_USER, parts=[new_data_part(given)]
    )
    answer: dict[str, Any] = {}
    async for event in client.send_message(SendMessageRequest(message=message)):
        for artifact in event.task.artifacts:
            (answer,) = get_data_parts(artifact.parts)
    return answer


if __name__ == "__main__":
    print(asyncio.run(main(os.environ["MNEMESH_URL"], os.environ["MNEMESH_TOKEN"])))
