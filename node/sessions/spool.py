"""Stores what hooks and adapters leave in the spool folder of the workspace.

Hooks write every event there, whether or not the node runs, so there is one path and one order; see
`mnemesh/hook.py`. Adapters leave the writes that have failed; see `mnemesh/adapters/spool.py`. A
file is deleted after its commit. If the node stops in between, the write is recognised as a retry.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal, TypeAlias

import msgspec
import trio

from erasure.tier_registry import ExternalTier, Target
from erasure.user_holdings import SpooledUser
from mnemesh.assistants import progress
from mnemesh.hook import pieces
from mnemesh.spool import MAX_AGE_DAYS, REJECTED
from node.agents.directory import AgentDirectory
from node.agents.user_guard import UserGuard
from node.memory.context import WriteContext
from node.memory.forget import forget_matching
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn
from node.process.folder_watch import follow_folder
from node.process.periodic import every
from node.process.workspace import Workspace
from node.sessions.store import Sessions, session_key
from storage.durable_files import sync_folder
from storage.errors import (
    MnemeshError,
    NotFound,
    ScopeErased,
    Unavailable,
)
from storage.filters import REPOSITORY, Filters
from storage.health import Health
from storage.identity import clock
from storage.metadata import metadata_text
from storage.model import EPOCH, MAX_AHEAD, AgentProfile, Visibility
from storage.rows.memory import sessions
from storage.users import check_user_id

log = logging.getLogger(__name__)

REWATCH_S: Final = 60.0
"""Seconds after which the folder is watched anew, in case it was replaced."""
CATCH_UP_S: Final = 0.25
"""How long a read waits for events that are not stored yet."""
MAX_EVENT_AGE: Final = timedelta(days=MAX_AGE_DAYS)
"""How long an event that cannot be stored is tried again."""
ABANDONED_AFTER: Final = timedelta(minutes=1)
"""The age at which an unfinished file is taken for that of a hook that was killed."""
RETRY_S: Final = 30.0
_NAME: Final = re.compile(r"\d{20}-[0-9a-f-]+\.(json|part)")
"""That of a file for the node. One that ends in `-token` waits for the host that has the token."""


class Owned(msgspec.Struct, frozen=True, kw_only=True):
    """What every file of a hook or an adapter says about its owner."""

    agent_id: str | None = None
    user_id: str | None = None


class Write(Owned, frozen=True):
    """The content of an adapter's file: an operation with its other fields."""

    operation: Literal["append_turns", "remember"]
    fields: dict[str, Any]
    project: str | None = None
    """The project in which a host expects its agent."""

    @property
    def lane(self) -> object:
        """The same for all files that must stay in order."""
        return self.agent_id, self.user_id


class Event(Owned, frozen=True):
    """The content of a hook's file; a `summary` without text only says that the window is new."""

    kind: Literal["start", "user", "script", "assistant", "retract", "summary", "end"]
    session: str
    harness: str
    text: str = ""
    share: bool = False
    repository: str | None = None
    since_ms: int = 0
    """A `retract` forgets what the session has stored since this time."""
    said_ms: int | None = None
    """The time of a turn in the transcript, if the hook has read it there."""

    @property
    def lane(self) -> object:
        """As for `Write`."""
        return self.session


MakeWrite: TypeAlias = Callable[[Write], Awaitable[None]]


class Spool:
    """The spool folder of one node."""

    def __init__(
        self,
        folder: Path,
        context: WriteContext,
        store: Sessions,
        user_guard: UserGuard,
        own_agent: Callable[[], str],
    ) -> None:
        self._folder = folder
        self._context = context
        self._sessions = store
        self._user_guard = user_guard
        self._own_agent = own_agent
        self._storing = trio.Lock()
        self._make_write: MakeWrite | None = None
        self._waiting: dict[str, tuple[object, MnemeshError]] = {}
        """The files that could not be stored, each with its lane and the reason."""

    async def run(self, health: Health, make_write: MakeWrite) -> None:
        """Store new events, and try the waiting ones again from time to time, until cancelled."""
        self._make_write = make_write
        repeat = partial(every, health=health, first_after=0.0)
        follow = partial(follow_folder, self._folder, partial(self._store_new, health), REWATCH_S)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(repeat, lambda: RETRY_S, self.store, name="hook events"))
            nursery.start_soon(partial(repeat, lambda: REWATCH_S, follow, name="spool"))

    async def _store_new(self, health: Health) -> None:
        with health.attempt("spool"), suppress(OSError):  # `store` reports it
            async with self._storing:
                await self._store_until(float("inf"))

    async def store(self) -> None:
        """Store all events. Raises Unavailable if some have to wait, after trying the others."""
        async with self._storing:
            self._waiting = {}
            await self._store_until(float("inf"))
        if self._waiting:
            _, error = next(iter(self._waiting.values()))
            raise Unavailable(f"{len(self._waiting)} events wait in {self._folder}: {error}")

    async def catch_up(self) -> None:
        """Store new events for a short time, as before a read. `store` reports what fails."""
        with suppress(OSError):  # a read does not depend on the folder
            if self._waiting.keys() >= set(file_names(self._folder)):
                return
            deadline = trio.current_time() + CATCH_UP_S
            with trio.move_on_at(deadline) as waited:
                await self._storing.acquire()
            if not waited.cancelled_caught:
                try:
                    await self._store_until(deadline)
                finally:
                    self._storing.release()

    async def waiting_users(self) -> set[SpooledUser]:
        """The users of the events that are still in the folder."""
        found = set()
        for name in file_names(self._folder):
            event = await trio.to_thread.run_sync(read_event, self._folder / name)
            if event is None or event.user_id is None:
                continue
            try:
                agent = owner(self._context.agents, event, self._own_agent())
            except MnemeshError:  # `store` reports it
                found.add(SpooledUser(event.user_id, None, None))
            else:
                found.add(SpooledUser(event.user_id, agent.id, agent.project_id))
        return found

    async def _store_until(self, deadline: float) -> None:
        names = file_names(self._folder)
        self._waiting = {name: self._waiting[name] for name in self._waiting.keys() & names}
        blocked = dict(self._waiting.values())  # the events of a lane stay in order
        for name in names:
            if trio.current_time() >= deadline:
                return
            path = self._folder / name
            age = self._context.now() - written_at(name)
            if name in self._waiting or (name.endswith(".part") and age < ABANDONED_AFTER):
                continue
            event = await trio.to_thread.run_sync(read_event, path)
            if event is None:
                log.warning("an unreadable file in the spool was deleted")
            elif error := blocked.get(event.lane) or await self._try_to_store(
                event, written_at(name)
            ):
                if age < MAX_EVENT_AGE:
                    self._waiting[name] = (event.lane, error)
                    blocked[event.lane] = error
                    continue
                log.warning(
                    "a write was deleted after %d days in the spool: %s", MAX_AGE_DAYS, error
                )
            path.unlink(missing_ok=True)

    async def _try_to_store(self, event: Event | Write, at: datetime) -> MnemeshError | None:
        """Store an event; returns the error if another attempt could succeed."""
        now = self._context.now()
        try:
            if isinstance(event, Write):
                if self._make_write is None:
                    raise Unavailable("the node is starting")
                await self._make_write(event)
            else:  # the clock may have been set back
                await self._apply(event, at if at < now + MAX_AHEAD else now)
        except MnemeshError as error:
            if error.code not in REJECTED:
                return error
            log.warning("a write from the spool was refused: %s", error)
        return None

    async def _apply(self, event: Event, at: datetime) -> None:
        agent = owner(self._context.agents, event, self._own_agent())
        if agent.user_id is not None:
            self._user_guard.note(agent.id)
            await self._user_guard.save()
        key = session_key(agent, event.session)
        store = self._sessions
        if event.kind == "end":
            with suppress(NotFound):  # it began before the hooks were installed, or was forgotten
                await store.end(key, at)
        elif event.kind == "start":
            await store.start(key, event.harness, at)
        elif event.kind == "retract":
            since = EPOCH + timedelta(milliseconds=event.since_ms)
            exchange = Filters(sequence=key.key, since=since)
            await forget_matching(self._context, agent, exchange, actor=event.harness)
        elif event.kind == "summary":
            session = await store.start(key, event.harness, at)
            # The assistant summarises its own window, which still has what was removed here.
            if event.text and not await store.has_lost_turns(key):
                await store.set_summary(
                    session, event.text, actor=event.harness, repository=event.repository
                )
            await self._context.db.transact(sessions.mark_summarised, session.id)
        else:
            draft = Draft(
                "",
                agent.id,
                agent.project_id,
                user_id=agent.user_id,
                visibility=Visibility.GLOBAL if event.share else Visibility.PRIVATE,
                metadata=event.repository and metadata_text({REPOSITORY: event.repository}),
                actor=event.harness,
            )
            if event.said_ms is not None:
                at = min(at, EPOCH + timedelta(milliseconds=max(event.said_ms, 0)))
            turns = [Turn(event.kind, event.kind, piece, at) for piece in pieces(event.text)]
            await store.append(key, draft, turns, by_time=True, harness=event.harness)


def owner(agents: AgentDirectory, event: Owned, own_agent: str) -> AgentProfile:
    """The agent of an event, acting for its user. Raises as `AgentDirectory.resolve`."""
    user_id = None if event.user_id is None else check_user_id(event.user_id)
    return agents.resolve(event.agent_id or own_agent).for_user(user_id)


def file_names(folder: Path) -> list[str]:
    """The files of events, oldest first."""
    try:
        return sorted(filter(_NAME.fullmatch, (path.name for path in folder.iterdir())))
    except FileNotFoundError:
        return []


def written_at(name: str) -> datetime:
    """The time in the name of a file, in whole milliseconds."""
    return EPOCH + timedelta(milliseconds=int(name[:20]) // 1_000_000)


def read_event(path: Path) -> Event | Write | None:
    """None for a file that is incomplete or gone."""
    try:
        content = msgspec.json.decode(path.read_bytes(), type=dict[str, Any])
        if "operation" in content:
            return msgspec.convert(content, Write)
        return msgspec.convert(content, Event)
    except (FileNotFoundError, msgspec.DecodeError):
        return None


def spool_tier(
    workspace: Workspace, agents: AgentDirectory, own_agent: Callable[[], str]
) -> ExternalTier:
    """The files from before an erasure's fence that belong to its agent, project or user.

    These are those in the spool, and what the hook keeps about each session.
    """
    progress_folder = workspace.root / progress.FOLDER

    def belongs(target: Target, path: Path) -> bool:
        fence = target.fence
        scope = target.scope
        try:
            is_event = path.parent == workspace.spool
            written_ns = int(path.name[:20]) if is_event else path.stat().st_mtime_ns
            owned = msgspec.json.decode(path.read_bytes(), type=Owned)
        except (FileNotFoundError, msgspec.DecodeError):
            return False
        if scope is None or (fence and written_ns // 1_000_000 > clock.millis(fence.hlc)):
            return False
        try:
            agent = owner(agents, owned, own_agent())
        except MnemeshError as error:
            return isinstance(error, ScopeErased)
        if target.user is not None:
            return target.user.covers(agent.id, agent.project_id, agent.user_id)
        return target.whole_scope and scope.id in (agent.id, agent.project_id)

    def found(target: Target) -> list[str]:
        paths = [*workspace.spool.glob("[0-9]" * 20 + "-*")]
        paths += progress_folder.glob("*")
        return [path.name for path in paths if belongs(target, path)]

    def remove(_: Target, names: Collection[str]) -> None:
        for folder in (workspace.spool, progress_folder):
            for name in names:
                (folder / name).unlink(missing_ok=True)
            if names and folder.exists():
                sync_folder(folder)

    return ExternalTier("file.agent", found, remove, lambda target: len(found(target)))
