"""Reads the database and files of a node directly, without its API.

The connection is read-only and uses the node's socket, which admits the user that runs the nodes.
"""

from __future__ import annotations

import asyncio
import base64
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import UUID

import asyncpg

from gossip.cores import profile_format
from gossip.cores.affinity import from_q8
from gossip.cores.profile import Profile
from ops.mesh.nodes import Node
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

_TABLES = """
SELECT c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = 'public' AND c.relkind IN ('r', 'p', 'm') ORDER BY 1
"""


class EvidenceFault(Exception):
    """A node's database cannot be read, or a command failed."""


def query(node: Node, sql: str, *arguments: object) -> list[Any]:
    """Rows of one SQL statement. Raises EvidenceFault."""
    rows: list[Any] = _connected(node, lambda db: db.fetch(sql, *arguments, timeout=60))
    return rows


def await_value(
    node: Node, sql: str, arguments: Sequence[object], value: int, seconds: float
) -> bool:
    """Repeat a statement every 20 ms until it returns a value; False after `seconds`."""

    async def poll(connection: asyncpg.Connection) -> bool:
        deadline = time.monotonic() + seconds
        while await connection.fetchval(sql, *arguments, timeout=60) != value:
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.02)
        return True

    return _connected(node, poll)


def _connected[T](node: Node, work: Callable[[asyncpg.Connection], Awaitable[T]]) -> T:
    async def connected() -> T:
        connection = await asyncpg.connect(
            host=str(node.socket_dir),
            port=PORT,
            user=ROLE,
            database=DATABASE,
            timeout=10,
            server_settings={"default_transaction_read_only": "on"},
        )
        try:
            return await work(connection)
        finally:
            await connection.close()

    try:
        return asyncio.run(connected())
    except (OSError, TimeoutError, asyncpg.PostgresError, asyncpg.InterfaceError) as error:
        raise EvidenceFault(f"database of node {node.name}: {error}") from error


def raw(memory_id: str) -> bytes:
    """The 16 bytes of an id."""
    return UUID(memory_id).bytes


@dataclass(frozen=True, slots=True)
class Announcement:
    """A diff (the signed announcement of a memory) on the node that signed it."""

    diff_id: bytes
    memory_id: bytes
    q8: bytes  # its vector, quantised to 8 bits per dimension


def announcements(node: Node) -> list[Announcement]:
    """Announcements that this node signed and has not deleted."""
    rows = query(
        node,
        "SELECT diff_id, memory_id, q8 FROM diffs"
        " WHERE kind = 'add' AND q8 IS NOT NULL AND origin_node = $1",
        bytes.fromhex(node.node_id),
    )
    return [Announcement(row["diff_id"], row["memory_id"], row["q8"]) for row in rows]


def held(node: Node) -> set[bytes]:
    """Ids of memories on this node that were written on others, without deleted ones."""
    rows = query(
        node,
        "SELECT id FROM memories"
        " WHERE kind <> 'agent' AND deleted_at IS NULL AND origin_node <> $1",
        bytes.fromhex(node.node_id),
    )
    return {row["id"] for row in rows}


def profiles(nodes: Sequence[Node]) -> dict[str, Profile]:
    """The newest interest profile of each node that its peers received, by node name."""
    newest: dict[bytes, Profile] = {}
    for node in nodes:
        for row in query(node, "SELECT body FROM profiles"):
            found = profile_format.decode(row["body"])
            known = newest.get(found.node_id)
            if known is None or known.version < found.version:
                newest[found.node_id] = found
    ids = {bytes.fromhex(node.node_id): node.name for node in nodes}
    return {ids[node_id]: found for node_id, found in newest.items() if node_id in ids}


@dataclass(frozen=True, slots=True)
class Spread:
    """Distribution of the announcements, compared with the nodes' current interest profiles."""

    diffs: int
    wanted: int  # (announcement, node) pairs where the node's profile matches
    arrived: int  # of these, pairs where the node has the memory
    unwanted: int  # copies on nodes whose profile does not match
    sends: int  # copies sent by walks (push gossip) and by repair (anti-entropy)
    served: int  # of these, by repair
    useful: int  # sends to nodes whose profile matches
    nodes: int = 3

    @property
    def flood_sends(self) -> int:
        """Sends by flooding: each node forwards each diff to all but its sender."""
        return (self.nodes - 1) ** 2 * self.diffs


def spread(nodes: Sequence[Node]) -> Spread:
    """The distribution of all announcements over these nodes."""
    interests = profiles(nodes)
    own = {node.name: announcements(node) for node in nodes}
    here = {node.name: held(node) for node in nodes}
    wants: set[tuple[bytes, str]] = set()
    wanted = arrived = unwanted = 0
    for origin, diffs in own.items():
        for diff in diffs:
            vector = from_q8(diff.q8)
            for name, found in interests.items():
                if name == origin:
                    continue
                holds = diff.memory_id in here[name]
                if found.wants(vector):
                    wants.add((diff.diff_id, name))
                    wanted += 1
                    arrived += holds
                else:
                    unwanted += holds
    names = {bytes.fromhex(node.node_id): node.name for node in nodes}
    sends = served = useful = 0
    for node in nodes:
        rows = query(
            node,
            "SELECT DISTINCT diff_id, recipient, status FROM deliveries"
            " WHERE recipient_kind = 'peer' AND status IN ('intent', 'served')",
        )
        for row in rows:
            sends += 1
            served += row["status"] == "served"
            useful += (row["diff_id"], names.get(row["recipient"], "")) in wants
    count = sum(len(diffs) for diffs in own.values())
    return Spread(count, wanted, arrived, unwanted, sends, served, useful, len(nodes))


def vectors(node: Node, ids: Iterable[bytes]) -> dict[bytes, list[float]]:
    """Vectors of memories by id."""
    rows = query(
        node,
        "SELECT memory_id, vector::vector::real[] AS numbers FROM embeddings"
        " WHERE memory_id::bytea = ANY ($1::bytea[])",
        list(ids),
    )
    return {row["memory_id"]: list(row["numbers"]) for row in rows}


@dataclass(frozen=True, slots=True)
class Residue:
    """Remains of an erased record."""

    node: str
    place: str  # table or file
    count: int  # rows or occurrences

    def __str__(self) -> str:
        return f"{self.node}:{self.place} ({self.count})"


def tables(node: Node) -> list[str]:
    """Names of the tables and materialised views."""
    return [row["relname"] for row in query(node, _TABLES)]


def rows_with(
    node: Node,
    needles: Sequence[bytes],
    texts: Sequence[str] = (),
    beside: Sequence[str] = (),
) -> list[Residue]:
    """Tables, except those in `beside`, with rows that contain a needle or text.

    Searches the text form of each row for needles as hex, UUID and base64, and for texts as they
    are and as hex.
    """
    patterns = {needle.hex() for needle in needles}
    patterns |= {str(UUID(bytes=needle)) for needle in needles if len(needle) == 16}
    patterns |= {part for needle in needles for part in in_base64(needle)}
    patterns |= {text.encode("utf-8").hex() for text in texts} | set(texts)
    names = [table for table in tables(node) if table not in beside]
    # The names come from the catalogue of the node's own database.
    counts = [f'(SELECT count(*) FROM "{one}" t WHERE t::text LIKE ANY ($1))' for one in names]  # noqa: S608
    likes = [f"%{_escaped(each)}%" for each in sorted(patterns)]
    (row,) = query(node, f"SELECT {', '.join(counts)}", likes)
    return [Residue(node.name, f"table {one}", n) for one, n in zip(names, row, strict=True) if n]


def files_with(node: Node, needles: Sequence[bytes], texts: Sequence[str] = ()) -> list[Residue]:
    """Files of the workspace, except PostgreSQL's, that contain a needle or text."""
    wanted = set(needles) | {text.encode("utf-8") for text in texts}
    for needle in needles:
        wanted |= {needle.hex().encode(), needle.hex().upper().encode()}
        if len(needle) == 16:
            wanted.add(str(UUID(bytes=needle)).encode())
        wanted |= {part.encode() for part in in_base64(needle)}
    found = []
    skipped = (node.workspace / "memory" / "pg", node.socket_dir)
    for path in sorted([*node.workspace.rglob("*"), node.log]):
        if any(path.is_relative_to(folder) for folder in skipped):
            continue
        place = str(path.relative_to(node.workspace.parent))
        if any(needle.hex() in path.name for needle in needles):
            found.append(Residue(node.name, f"file name {place}", 1))
        if path.is_file() and not path.is_symlink():
            content = bytes_of(path)
            count = sum(content.count(each) for each in wanted)
            if count:
                found.append(Residue(node.name, f"file {place}", count))
    return found


def bytes_of(path: Path) -> bytes:
    """The content of a file; empty if the running node has deleted it since it was listed."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


def in_base64(needle: bytes) -> list[str]:
    """The base64 forms of bytes within longer data, at offsets 0, 1 and 2 modulo 3."""
    shown = []
    for before in range(3):
        padded = base64.b64encode(b"\0" * before + needle).decode("ascii")
        first = (before * 8 + 5) // 6
        last = (before + len(needle)) * 8 // 6
        shown.append(padded[first:last])
    return [part for part in shown if len(part) >= 16]


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace("%", r"\%").replace("_", r"\_")
