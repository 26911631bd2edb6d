"""One node's memories on real PostgreSQL, without listeners.

`world` gives a loaded node with an empty database; tests move its clock.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from hashlib import blake2b
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import trio
from numpy.typing import NDArray

from node.config.load import Config, load_config, parse_config
from node.config.reload import Reloader
from node.embed.calibration import Calibration
from node.embed.embedder import BundledEmbedder, Embedder
from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from node.memory.writing.writer import RememberResult
from node.process.workspace import Workspace
from node.runtime import app
from node.runtime.composition import compose
from node.search.context import SearchContext
from node.search.query import RecallQuery
from node.search.recall import RecallResult, recall
from node.services import Services
from node.workers.retention import Retention
from node.workers.settings import RetentionSettings
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.identity import records
from storage.identity.access_list import AclBody, AclNode, Project
from storage.identity.keyring import KeyStore, public_bytes
from storage.local_node import LocalNode
from storage.model import AgentProfile, Memory, MemoryId, ProjectId, ReadPolicy
from storage.postgres.database_errors import CommitUnknown
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import Query
from storage.rows.local import node_state
from storage.rows.mesh import peers, registry
from storage.rows.mesh.registry import LiveAccess

START = datetime(2026, 8, 1, 12, tzinfo=UTC)
MESH_KEY = bytes(range(32))
ADDRESS = "127.0.0.1:3851"
"""Where peers would reach the node."""
WORD = re.compile(r"\w+")


@lru_cache(1 << 15)
def direction(word: str, dimension: int) -> NDArray[np.float64]:
    """The same random vector for the same word."""
    seed = int.from_bytes(blake2b(word.encode(), digest_size=8).digest(), "big")
    return np.random.default_rng(seed).standard_normal(dimension)


class FakeEmbedder:
    """Texts with common words are near: the normalised sum of one random vector per word."""

    dimension = 64
    model_id = "fake@64#0000"

    async def embed(self, texts: Sequence[str]) -> NDArray[np.float32]:
        await trio.lowlevel.checkpoint()
        rows = np.zeros((len(texts), self.dimension), np.float32)
        for row, text in zip(rows, texts, strict=True):
            for word in WORD.findall(text.lower()) or [text]:
                row += direction(word, self.dimension)
            row /= np.linalg.norm(row)
        return rows


def statement(sql: str) -> Query:
    """A query without parameters or with those that its text names, for looking behind."""
    return Query("test", sql, ())


class Opened:
    """The parts of a loaded node, and direct access to its tables."""

    services: Services

    @property
    def db(self) -> Database:
        return self.services.db

    @property
    def access(self) -> LiveAccess:
        return self.services.access

    @property
    def context(self) -> WriteContext:
        return self.services.writing

    @property
    def searching(self) -> SearchContext:
        return self.services.search

    async def rows(self, sql: str) -> list[Any]:
        """Look at the tables."""

        async def look(tx: Tx) -> list[Any]:
            return await tx.fetch(statement(sql))

        return await self.db.read_committed(look)

    async def value(self, sql: str) -> Any:
        """One value of the tables."""
        (row,) = await self.rows(sql)
        return row[0]

    async def change(self, sql: str) -> None:
        """Change the tables behind the node's back."""

        async def work(tx: Tx) -> None:
            await tx.execute(statement(sql))

        await self.db.transact(work)


@dataclass
class World(Opened):
    """A node and a clock that stops until a test moves it."""

    services: Services
    hot: HotSettings
    now: list[datetime]
    retention_settings: RetentionSettings = field(default_factory=RetentionSettings)

    @property
    def node(self) -> LocalNode:
        return self.services.local

    @property
    def graph(self) -> HotGraph:
        return self.context.residency.graph

    def retention(self) -> Retention:
        """The worker of this node; it reads `retention_settings` anew for each step."""
        return Retention(self.context, lambda: self.retention_settings)

    def ms(self) -> int:
        """The wall clock in milliseconds."""
        return int(self.now[0].timestamp() * 1000)

    def pass_time(self, **delta: float) -> None:
        """Move the wall clock."""
        self.now[0] += timedelta(**delta)

    def configure(self, **changes: Any) -> None:
        """Change settings of recalls or of writes."""
        for name, value in changes.items():
            parts = [x for x in (self.searching, self.context) if hasattr(x.settings, name)]
            assert parts, f"{name} is no setting"
            for part in parts:
                part.settings = replace(part.settings, **{name: value})

    async def agent(
        self, name: str, policy: ReadPolicy = ReadPolicy.ISOLATED, **options: Any
    ) -> AgentProfile:
        """A new agent of this node."""
        return await self.context.registry.put(name, read_policy=policy, **options)

    async def project(self, name: str, *members: bytes) -> ProjectId:
        """A new project with this node and the nodes of these certificates, agents vouched for."""
        project_id = self.node.new_id()
        key = self.node.keys.create_project(project_id)
        certificates = [self.node.identity.certificate_der, *members]
        acl = records.sign_record(
            key,
            records.DOMAIN_ACL,
            AclBody(
                mesh=self.node.mesh_id,
                project=project_id,
                name=name,
                version=1,
                nodes=tuple(AclNode(certificate=der) for der in certificates),
            ),
        )
        project = Project(project_id, name, public_bytes(key), acl, 1)
        await self.db.transact(registry.put_project, project)
        await self.access.reload(self.db)
        nodes = self.access.current.projects[project_id].nodes
        await self.db.transact(peers.put_members, project_id, nodes)
        await self.context.registry.issue_cards(project_id)
        return project_id

    async def remember(self, agent: AgentProfile, content: str, **options: Any) -> RememberResult:
        """Store one memory."""
        return await remember(self.context, Draft(content=content, agent_id=agent.id, **options))

    async def store(self, agent: AgentProfile, content: str, **options: Any) -> Memory:
        """Store one new memory; its row."""
        done = await self.remember(agent, content, **options)
        assert not done.deduped
        return done.memory

    async def recall(self, agent: AgentProfile, query: str, **options: Any) -> RecallResult:
        """Ask as an agent."""
        return await recall(self.searching, RecallQuery(query=query, agent=agent, **options))

    async def found(self, agent: AgentProfile, query: str, **options: Any) -> set[MemoryId]:
        """Ids that a recall answers with."""
        return {hit.memory.id for hit in (await self.recall(agent, query, **options)).hits}

    async def update_recipients(self) -> None:
        """Deliver by what all agents remembered until now."""
        await self.services.update_recipients()

    async def restart(self, db: Database | None = None, /, **hot: int) -> None:
        """A new process on the same files and rows, or `db`, with these hot graph settings."""
        old = self.services
        self.hot = replace(self.hot, **hot)
        self.services = await open_services(
            old.workspace,
            old.reloader.current,
            db or old.db,
            old.embedders[0].inner,
            self.hot,
            old.local.wall,
        )


@contextmanager
def lost_commit_answer(*, commits: bool = True) -> Iterator[None]:
    """The body's first transaction raises CommitUnknown, and so must the body."""
    transact = Database.transact

    async def lose(db: Database, *args: Any, **options: Any) -> None:
        if commits:
            await transact(db, *args, **options)
        raise CommitUnknown

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Database, "transact", lose)
        with pytest.raises(CommitUnknown):
            yield


def lit(raw: bytes) -> str:
    """An id as an SQL literal."""
    return f"'\\x{raw.hex()}'::bytea"


def other_identity(folder: Path) -> KeyStore:
    """The key store of another node."""
    folder.mkdir(mode=0o700)
    keys = KeyStore(folder / "keys")
    keys.prepare()
    return keys


def config(**sections: Any) -> Config:
    """A configuration of these sections; anything else is a default."""
    return parse_config({"gossip": {"advertise": ADDRESS}} | sections, {}).config


def make_workspace(folder: Path) -> Workspace:
    """The workspace in a folder; all have the same handle key."""
    workspace = Workspace(folder / "workspace")
    workspace.prepare()
    keys = KeyStore(workspace.keys)
    keys.prepare()
    if keys.handle_key() is None:
        keys.set_handle_key(MESH_KEY)
    return workspace


async def open_services(
    workspace: Workspace,
    settings: Config,
    db: Database,
    embedder: Embedder,
    hot: HotSettings,
    wall: Callable[[], datetime],
) -> Services:
    """A loaded node that counts as ready, always of the same mesh."""
    await db.transact(node_state.put, "mesh_id", b"test-mesh")
    node, clock_start = await app.open_local_node(db, workspace, wall)
    reloader = Reloader(settings, lambda: load_config(workspace.root, {}))
    calibration = Calibration(alpha=0.5) if isinstance(embedder, BundledEmbedder) else Calibration()
    services = compose(workspace, reloader, db, node, embedder, calibration, clock_start, hot)
    await app.load(services)
    services.lifecycle.serve()
    return services


async def make_world(
    db: Database,
    folder: Path,
    *,
    embedder: Embedder | None = None,
    hot: HotSettings | None = None,
) -> World:
    """A node on a migrated database, with its `default` agent and a workspace in `folder`."""
    now = [START]
    hot = hot or HotSettings(ceiling=5_000, index="graph")
    services = await open_services(
        make_workspace(folder), config(), db, embedder or FakeEmbedder(), hot, lambda: now[0]
    )
    return World(services, hot, now)


@pytest.fixture
async def world(db: Database, tmp_path: Path) -> AsyncIterator[World]:
    """A node on an empty database; a test has two minutes."""
    with trio.fail_after(120):
        yield await make_world(db, tmp_path)


class OtherEmbedder(FakeEmbedder):
    """The same texts in other directions, and what it was asked for."""

    model_id = "other@64#0000"

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def embed(self, texts: Sequence[str]) -> NDArray[np.float32]:
        self.asked += texts
        return -(await super().embed(texts))
