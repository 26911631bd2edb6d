"""Histories with private data that waits somewhere: turns in a queue, and a moving agent's file."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

import msgspec

from erasure.erasure_context import State, reached
from erasure.requests import EraseRequest
from node.memory import agent_moves as moving
from node.memory.agent_moves import MovingAgent
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn
from node.sessions.store import session_key
from storage.errors import ScopeErased
from storage.model import AgentProfile, MemoryId, Scope, Visibility, selection_of
from tests.support.erasure_histories import USERS, History, Interrupted, pick, scopes_of
from tests.support.erasure_nodes import project, request
from tests.support.memory import World


@dataclass
class Secret:
    """A private memory or turn with the word that only it has."""

    writer: AgentProfile  # acting for its user, if it has one
    word: str
    at: datetime
    id: MemoryId | None = None  # None while it waits
    erasures: list[str] = field(default_factory=list)  # those that began after it was captured

    @property
    def scopes(self) -> list[Scope]:
        return scopes_of(self.writer)


@dataclass
class PrivateHistory(History):
    """`mover` is a fourth agent of project 0, which moves to the peer."""

    secrets: list[Secret] = field(default_factory=list)
    queue: list[Secret] = field(default_factory=list)
    mover: AgentProfile | None = None
    file: tuple[MovingAgent, list[Any]] | None = None

    async def capture(self, n: int) -> None:
        """A turn enters a queue on another machine."""
        self.queue.append(self._secret(pick(self.agents, n), n // 3))

    async def flush(self, _: int) -> None:
        """The queue is sent to the home."""
        waiting, self.queue = self.queue, []
        for each in waiting:
            writer, turn = each.writer, Turn("user", "user", f"sea {each.word}", each.at)
            draft = Draft("", writer.id, writer.project_id, user_id=writer.user_id)
            draft = replace(draft, visibility=Visibility.PRIVATE)
            key = session_key(writer, f"{self.name}-chat")
            with suppress(ScopeErased):
                each.id = (await self.home.services.sessions.append(key, draft, [turn])).turns[0].id
            assert each.id is None or not each.erasures, "I31"
            assert each.id is not None or each.erasures, "I27"

    async def hoard(self, n: int) -> None:
        """The agent that will move stores a private memory."""
        if self.file is not None or project(self.projects[0]) in self.closed:
            raise Interrupted
        if self.mover is None:
            self.mover = await self.home.agent(f"{self.name}-mover", project_id=self.projects[0])
            await self._introduce()
        secret = self._secret(self.mover, n)
        fields = {"user_id": secret.writer.user_id, "visibility": Visibility.PRIVATE}
        text = f"sea {secret.word}"
        row = await self.home.store(self.mover, text, project_id=self.projects[0], **fields)
        secret.id = row.id

    async def move(self, _: int) -> None:
        if self.mover is None or self.file is not None or project(self.projects[0]) in self.closed:
            raise Interrupted
        context = self.home.context
        agent = await moving.hand_over(context, self.mover, self.peer.node.node_id)
        pages = [page async for page in moving.leaving_memories(context, self.mover.id)]
        lines = msgspec.json.encode([each for page in pages for each in page])
        self.file = agent, msgspec.json.decode(lines)

    async def adopt(self, _: int = 0) -> None:
        """The peer reads the file, once more if it has before; the home does not hear of it."""
        if self.file is not None:
            agent, lines = self.file
            with suppress(ScopeErased):
                await moving.take_memories(self.peer.context, agent.profile.id, lines)
                await moving.adopt_agent(self.peer.context, agent.profile, agent.key, agent.hlc)

    async def erase_listed(self, n: int) -> None:
        """Erase one private memory or turn as a list."""
        secret = pick((one for one in self.secrets if one.id and not one.erasures), n)
        ids = (secret.id or b"",)
        await self._intend(request(selection_of(ids), memories=ids), set())

    async def audit(self, n: int) -> None:
        await self.flush(n)
        await super().audit(n)
        await self.adopt()
        moved = [
            one for one in self.secrets if self.file and one.writer.id == self.file[0].profile.id
        ]
        # A node erases all that it has for a user when the erasure reaches it, however late.
        asked = {order.request.scope for order in self.orders.values()}
        safe = {one.word for one in moved if not one.erasures and asked.isdisjoint(one.scopes)}
        assert safe <= await self._words(self.peer, "live_rows"), "I27"
        erased = {one.word for one in self.secrets if one.erasures}
        for world in (self.home, self.peer):
            for table in ("memories", "memory_history"):
                assert not erased & await self._words(world, table), "I31"

    def _secret(self, agent: AgentProfile, n: int) -> Secret:
        writer = agent.for_user(pick([*USERS, None], n))
        if not self._is_open(writer):
            raise Interrupted
        self.secrets.append(Secret(writer, f"{self.name}y{len(self.secrets)}y", self.home.now[0]))
        return self.secrets[-1]

    def _erasable_users(self) -> list[Scope]:
        stored = [one for one in self.secrets if one.id and not one.erasures]
        # Of the project: an agent that has moved erases its users at its new home.
        found = [one.scopes[-1] for one in stored if one.writer.user_id is not None]
        return [*super()._erasable_users(), *found]

    async def _intend(self, asked: EraseRequest, ids: set[MemoryId]) -> None:
        covered = [
            one for one in self.secrets if asked.scope in one.scopes or one.id in asked.memories
        ]
        stored = await self._words(self.home, "memories")
        await super()._intend(asked, ids)
        erasure_id, order = [*self.orders.items()][-1]
        order.present += sum(one.word in stored for one in covered)
        for one in covered:
            one.erasures.append(erasure_id)

    async def _compare(self) -> None:
        await super()._compare()
        if not self.secrets:
            return
        live = await self._words(self.home, "live_rows")
        assert live >= {one.word for one in self.secrets if one.id and not one.erasures}, "I27"
        assert not live & {one.word for one in self.secrets if one.erasures}, "I31"
        fences = {row[0] for row in await self.peer.rows("SELECT erasure_id FROM fences")}
        fenced = {one.word for one in self.secrets if fences.intersection(one.erasures)}
        assert not fenced & await self._words(self.peer, "live_rows"), "I31"
        sessions = await self.home.rows("SELECT agent_id, user_id FROM sessions")
        alive = {(one.writer.id, one.writer.user_id) for one in self.secrets if self._stays(one)}
        own = {one.id for one in self.agents}
        assert {tuple(row) for row in sessions if row[0] in own} <= alive, "I31"

    def _stays(self, secret: Secret) -> bool:
        """Whether its session may exist: no erasure of its user, agent or project is certified."""
        orders = [self.orders[one] for one in secret.erasures]
        return not any(
            reached(one.state, State.CERTIFIED) and not one.request.memories for one in orders
        )

    async def _words(self, world: World, table: str) -> set[str]:
        text = " ".join(row[0] for row in await world.rows(f"SELECT t::text FROM {table} t"))
        return {one.word for one in self.secrets if one.word in text}
