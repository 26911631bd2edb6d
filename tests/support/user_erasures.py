"""Stores, lists and erases the data of users over HTTP."""

from __future__ import annotations

from collections.abc import AsyncIterator
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import trio

from erasure import driver
from tests.support.memory import other_identity
from tests.support.services import Edge

ANN, BOB = "zanzibar.ann@example.org", "bob@example.org"
WHOSE = {"user_id": ANN, "agent_id": "support"}


async def ok(edge: Edge, path: str, body: Any, **options: Any) -> Any:
    answer = await edge.post(path, body, **options)
    assert answer.status_code in (200, 201), answer.text
    return answer.json()


async def remember(edge: Edge, user: str | None, text: str, **fields: Any) -> str:
    """Store a memory of a user, or else a general one; returns its id."""
    whose = {"general": True} if user is None else {"user_id": user}
    body = {"agent_id": "support", "content": text} | whose | fields
    return str((await ok(edge, "/api/memory/remember", body))["id"])


async def texts(edge: Edge, user: str, agent: str = "support") -> list[str]:
    query = {"agent_id": agent, "user_id": user, "include_general": "false"}
    answer = await edge.get("/api/memories", params=query)
    return sorted(each["content"] for each in answer.json()["memories"])


async def erase(edge: Edge, **fields: Any) -> Any:
    """Erase Ann, and wait for the certificate however slow the machine is."""
    answer = await edge.post("/api/erasures/user", WHOSE | {"wait": False} | fields)
    assert answer.status_code in (200, 202), answer.text
    erasure_id = answer.json()["erasure_id"]
    await driver.drive(edge.services.erasure, erasure_id)
    return (await edge.get(f"/api/erasures/{erasure_id}")).json()


async def revoke_a_node(edge: Edge, project: str, folder: Path) -> str:
    """Admit a new node to a project and revoke it; returns its id."""
    keys = other_identity(folder / "revoked")
    node_id = keys.node().node_id.hex()
    certificate = (keys.folder / "node.crt").read_text(encoding="ascii")
    await ok(edge, f"/api/projects/{project}/admit", {"certificate_pem": certificate})
    await ok(edge, f"/api/projects/{project}/revoke", {"node_id": node_id})
    return node_id


def traces_of(user: str) -> list[bytes]:
    """The id and its plain hash, as `stored_bytes` would show them."""
    digest = sha256(user.encode()).digest()[:16]
    return [user.encode(), user.encode().hex().encode(), digest, digest.hex().encode()]


@pytest.fixture
async def node(edge: Edge) -> AsyncIterator[Edge]:
    """A node with two agents, whose erasures run."""
    for name in ("support", "sales"):
        await edge.services.registry.put(name)
    async with trio.open_nursery() as nursery:
        await nursery.start(driver.run, edge.services.erasure)
        yield edge
        nursery.cancel_scope.cancel()
