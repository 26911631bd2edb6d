"""Steps and checks on the nodes of `erasure_nodes.py`: messages, holds, clusters and files."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

from erasure import driver, requests
from erasure.certificates import Notice, seal
from erasure.offline import hashes
from erasure.parts import ScopeRef
from node.memory.clusters import Clusters
from node.workers.consolidation import Consolidation
from storage.identity import clock, records
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.erasure_nodes import (
    MODEL,
    ErasureNode,
    add_agent,
    carry,
    copy_to,
    join,
    predicate,
    project,
    remember,
)

K_MIN = 5
MARKER = "the heron stands on one leg in the reeds at the lake "


async def shared_agent(origin: ErasureNode, peer: ErasureNode) -> tuple[bytes, bytes]:
    """(project, agent) of an agent with two memories on both nodes."""
    p1 = await join([origin, peer])
    a1 = await add_agent(origin, "a1", p1, [peer])
    for number in range(2):
        memory = await remember(
            origin, a1, f"shared note {number}", p1, seed=number, holders=[peer]
        )
        await copy_to(peer, memory, seed=number)
    return p1, a1


async def drive_all(node: ErasureNode) -> None:
    """Drive every erasure of a node once, as its service loop does."""
    for row in await node.sql("SELECT erasure_id FROM erasures"):
        await driver.drive(node.ctx, row["erasure_id"])


async def forged_messages(
    origin: ErasureNode, peer: ErasureNode, p2: bytes
) -> list[tuple[OutboxTopic, bytes]]:
    """A fence and a notice for project p2, signed with the peer's own keys."""
    node = peer.ctx.node
    handle = node.handle(project(p2))
    about = hashes.erasure_id(node.mesh_id, handle, 1)
    stamp = node.clock.now()
    fence = records.sign_record(
        node.keys.operator_key(),
        records.DOMAIN_FENCE,
        records.FenceBody(
            scope_kind="project",
            scope_handle=handle,
            projects=(p2,),
            epoch_floor=1,
            hlc_floor=clock.to_bytes(stamp),
            hlc=clock.to_bytes(stamp),
            origin=node.node_id,
            nonce=bytes(16),
            erasure_id=about,
        ),
    )
    notice = seal(
        Notice(
            mesh_id=node.mesh_id,
            node_id=node.node_id,
            scope=ScopeRef(project(p2).kind, handle, 1),
            hlc_floor=stamp,
            ids_n=0,
            ids_root=hashes.id_set_root([]),
            certificate_sha256=None,
            issued_at=peer.wall(),
        ),
        node.keys.erasure_key(),
    )
    return [(OutboxTopic.FENCE, fence), (OutboxTopic.NOTICE, notice.to_bytes())]


async def hold(node: ErasureNode, *, memory_id: bytes | None = None, scope: bytes = b"") -> int:
    """The id of a new hold on a memory, or on the agent or project with an id."""
    scope_id = await node.one("SELECT max(scope_id) FROM scopes WHERE ext_id = $1", scope)
    statement = (
        "INSERT INTO erasure_holds (memory_id, scope_id, ground, placed_by) "
        "VALUES ($1, $2, 'gdpr-17-3-e', 'officer') RETURNING hold_id"
    )
    return int(await node.one(statement, memory_id, scope_id))


async def rows(node: ErasureNode) -> list[bytes]:
    """Ids of all rows of memories."""
    return [row["id"] for row in await node.sql("SELECT id FROM memories ORDER BY id")]


def held_records(certificate: bytes | None) -> list[Any]:
    """(number, hold, ground) of the records that a certificate says are held."""
    retained = predicate(certificate)["retained"]
    kept = [each for each in retained if each["what"] == "held records"]
    return [(each["n"], each["why"], each["ground"]) for each in kept]


def worker(node: ErasureNode, owner: bytes, clusters: Clusters | None = None) -> Consolidation:
    return Consolidation(
        node.ctx.node,
        node.db,
        clusters or Clusters(),
        MODEL,
        owner=lambda: owner,
        k_min=lambda: K_MIN,
    )


def files_with(folder: Path, text: str) -> set[str]:
    """Names of the folders whose files have a text."""
    found = set()
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError):  # the server runs, and deletes files
            if path.is_file() and text.encode() in path.read_bytes():
                found.add(path.relative_to(folder).parts[0])
    return found


async def deliver_all(origin: ErasureNode, peer: ErasureNode) -> None:
    """Carry all messages between two nodes, and drive the erasures of the second."""
    for _ in range(4):
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)


async def pending(node: ErasureNode, erasure_id: str) -> Any:
    """What the newest document of an erasure names as pending."""
    found = await requests.status(node.ctx, erasure_id)
    return predicate([found.certificate, *found.addenda][-1])["pending"]
