"""Runs erasures on the nodes of `mesh.py`, and searches them for a user's traces."""

from __future__ import annotations

from erasure import driver, requests
from erasure.requests import ErasureStatus
from storage.user_scope import user_digest
from tests.support.hostile_histories import stored_bytes
from tests.support.mesh import MeshNode, until

ANN, CANARY = "zanzibar.ann@example.org", "quetzalcoatl"
MARKS = [
    form
    for each in (ANN.encode(), CANARY.encode(), user_digest(ANN))
    for form in (each, each.hex().encode())
]


async def erasing(*nodes: MeshNode) -> None:
    for node in nodes:
        await node.tasks.start(driver.run, node.services.erasure)


async def closed(node: MeshNode, erasure_id: str | None) -> ErasureStatus:
    async def done() -> ErasureStatus | None:
        found = await requests.status(node.services.erasure, erasure_id or "")
        return found if found.state == "closed" else None

    found: ErasureStatus = await until(done, "the closure")
    return found


async def marks_on(node: MeshNode) -> list[bytes]:
    stored = await stored_bytes(node)
    return [mark for mark in MARKS if mark in stored]
