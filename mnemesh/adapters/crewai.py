"""A memory for CrewAI's agents, crews and flows. Requires `crewai`.

    agent = Agent(role="researcher", ..., memory=MnemeshMemory(client))

CrewAI gives a storage backend only the vector of a query, and asks a language model whenever it
saves or recalls. This is therefore a `Memory` that hands the texts to the node, and its backend
serves only the calls that list and delete.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, Final
from uuid import uuid4

from mnemesh.adapters.acting import acting, check_call_for_nobody
from mnemesh.adapters.common import (
    CONTEXT_TOKENS,
    MAX_HITS,
    Visibility,
    destination_of,
    key_for_turns,
    query_of,
    requires,
    session_key,
    speaker_name,
    turn_of,
)
from mnemesh.adapters.crewai_records import (
    SOURCE_TYPE,
    TURN_MARK,
    Backend,
    ancestors,
    filters_of,
    record_of,
    scope_marks,
)
from mnemesh.adapters.crewai_steps import (
    LITE_AGENT,
    NOT_STORED,
    STEP,
    STEP_PATCHES,
    Prompting,
    Saving,
    SavingByTool,
    is_unannounced_run,
)
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.runs import (
    Step,
    enclosing,
    noting_errors,
    passing_on,
    raising_hidden_errors,
)
from mnemesh.adapters.writes import dropping_if_erased, exchange_fields, new_write, owner_of
from mnemesh.client import BlockingClient, Hit, InvalidArgument, NodeUnavailable
from mnemesh.client.conversations import current_conversation, start_of_run
from mnemesh.scrub import without_context

with requires("crewai"):
    from crewai.memory.types import MemoryMatch
    from crewai.memory.types import MemoryRecord as Record
    from crewai.memory.unified_memory import Memory
    from crewai.memory.utils import join_scope_paths

MIN_CONTEXT_TOKENS: Final = 50


class _SavedLater(NodeUnavailable):
    """A model's tool has left a text in the spool."""


class _ContextMatch(MemoryMatch):
    def format(self) -> str:
        """The text for the prompt, without the score that CrewAI would put before it."""
        return str(self.record.content)


class MnemeshMemory(Memory):
    """The memory of the client's agent. It needs neither an embedder nor a language model.

    The `source` of a call is the end user. CrewAI's agents name none, so `user_id` binds all calls
    to a user. Without either, the user is that of the `mnemesh.conversation` or of the run around
    the call. `visibility`: who finds what is stored; by default only this agent for a user, else
    its colleagues too. `root_scope` and `read_only` are CrewAI's.

    A prompt gets a context of up to `max_tokens`. While the node is down, runs go on without it,
    and their writes wait in the spool. With `strict` they fail instead.
    """

    def __init__(
        self,
        client: BlockingClient,
        *,
        user_id: str | None = None,
        visibility: Visibility = None,
        root_scope: str | None = None,
        read_only: bool = False,
        max_tokens: int = CONTEXT_TOKENS,
        strict: bool = False,
    ) -> None:
        if not isinstance(client, BlockingClient):
            raise InvalidArgument("client: expected a BlockingClient, since CrewAI does not await")
        bound = client if user_id is None else client.for_user(user_id)
        backend = Backend(bound, visibility, max_tokens, strict=strict)
        super().__init__(storage=backend, root_scope=root_scope, read_only=read_only)
        STEP_PATCHES.apply()
        _RUN_PATCHES.apply(has_users=bound.user_id is not None)

    def extract_memories(self, content: str) -> list[str]:
        """One memory: a finished run's request with its result, or any other text as it is."""
        step = STEP.get()
        if not isinstance(step, Saving) and is_unannounced_run(content):
            STEP_PATCHES.warn("saves a run in a way that this adapter does not know", NOT_STORED)
            return []
        content = step.note if isinstance(step, Saving) else without_context(content).strip()
        return [content] if content else []

    def remember(
        self,
        content: str,
        scope: str | None = None,
        categories: list[str] | None = None,
        metadata: dict[str, Any] | None = None,
        importance: float | None = None,
        source: str | None = None,
        private: bool = False,
        agent_role: str | None = None,
        root_scope: str | None = None,
    ) -> Record | None:
        """Store a text, unless its scope has it already. `private` keeps it from colleagues.

        Returns None if the memory is read-only, if the text waits in the spool, or if its user was
        erased during the run.
        """
        if self.read_only:
            return None
        step = STEP.get()
        path = join_scope_paths(root_scope or self.root_scope, scope)
        began_at = start_of_run()
        stored = None
        with (
            noting_errors() if isinstance(step, Saving) else nullcontext(),
            acting(self.storage.client, "store", source) as client,
            nullcontext()
            if isinstance(step, SavingByTool)
            else dropping_if_erased(client, began_at),
        ):
            is_run = isinstance(step, Saving) and content == step.note
            if isinstance(step, Saving) and is_run and (step.is_chat or client.user_id):
                self._store_exchange(client, step, path)
                return None
            fields = {
                "content": content,
                "scope": path,
                "tags": categories or (),
                "metadata": {**(metadata or {}), **ancestors(path)},
                "importance": self.default_importance if importance is None else importance,
                "visibility": "private" if private else self.storage.visibility,
                "who": speaker_name(agent_role),
                "source_type": SOURCE_TYPE,
                "scrub": isinstance(step, Saving | SavingByTool),  # else the program has chosen it
            }
            write = new_write(owner_of(client), "remember", fields, began_at=began_at)
            subject = "a task with its result" if is_run else "a note"
            stored = self.storage.guard.store(write, write.call_on(client), subject)
        if stored is None and isinstance(step, SavingByTool):  # CrewAI tells the model
            raise _SavedLater("the memory is unavailable, so this will be saved later")
        return None if stored is None else record_of(stored.memory)

    def _store_exchange(self, client: BlockingClient, run: Saving, path: str) -> None:
        """Store a chat as turns, so that the profile, and the TTL of conversations, apply to it."""
        turns = [
            turn_of("user", run.request),
            turn_of("assistant", run.result, run.role),
        ]
        fields = exchange_fields(key_for_turns(uuid4().hex), turns, self.storage.visibility)
        fields["metadata"] = {**TURN_MARK, **ancestors(path)}
        write = new_write(owner_of(client), "append_turns", fields, began_at=start_of_run())
        self.storage.guard.store(write, write.call_on(client), "a request with its answer")

    def remember_many(self, contents: list[str], *args: Any, **kwargs: Any) -> list[Record]:
        """`remember` for several texts, which are all stored or in the spool when this returns."""
        records = []
        delays = []
        for content in contents:
            try:
                records.append(self.remember(content, *args, **kwargs))
            except _SavedLater as delay:  # the other texts must reach the spool too
                delays.append(delay)
        if delays:
            raise delays[0]
        return [each for each in records if each is not None]

    def recall(
        self,
        query: str,
        scope: str | None = None,
        categories: list[str] | None = None,
        limit: int = 10,
        depth: str = "deep",
        source: str | None = None,
        include_private: bool = False,
    ) -> list[MemoryMatch]:
        """Up to 50 memories, also those of colleagues, as the node ranks them at either `depth`.

        `include_private` without a `source` searches the memories of all users. When an agent fills
        its prompt, the matches are contexts instead.
        """
        searches = filters_of(join_scope_paths(self.root_scope, scope), categories)
        if isinstance(step := STEP.get(), Prompting):
            with noting_errors(), acting(self.storage.client, "read", source) as client:
                return self._contexts(client, step, searches)
        text = query_of(query)
        if not text:
            return []
        all_users = include_private and source is None
        hits: dict[str, Hit] = {}
        with self._searching(source, all_users=all_users) as client:
            for filters in searches:
                recall = partial(
                    client.recall,
                    text,
                    limit=min(limit, MAX_HITS),
                    filters=filters,
                    all_users=all_users,
                )
                answer = self.storage.guard.call(
                    owner_of(client), recall, "no memories were recalled for a search"
                )
                hits.update((hit.id, hit) for hit in (answer.hits if answer else ()))
        best = sorted(hits.values(), key=lambda hit: hit.score, reverse=True)[:limit]
        return [MemoryMatch(record=record_of(hit), score=hit.score) for hit in best]

    def _searching(self, source: str | None, *, all_users: bool) -> AbstractContextManager[Any]:
        client = self.storage.client
        if not all_users:
            return acting(client, "read", source)
        check_call_for_nobody("read", is_required=destination_of(client).require_user)
        return nullcontext(client)

    def _contexts(
        self, client: BlockingClient, prompt: Prompting, searches: Sequence[Any]
    ) -> list[MemoryMatch]:
        """One context, or for a slice one for each scope and category, which share the budget."""
        budget = self.storage.max_tokens
        share = max(budget // (prompt.scopes * len(searches)), min(budget, MIN_CONTEXT_TOKENS))
        key = current_conversation().key
        matches: list[MemoryMatch] = []
        for filters in searches:
            context = partial(
                client.context,
                query_of(prompt.request),
                share,
                session=key and session_key(key),
                filters=filters,
                exclude=[*prompt.shown],
            )
            found = self.storage.guard.call(
                owner_of(client), context, "no context was recalled for a prompt"
            )
            if found is not None and found.text:
                prompt.shown += [part.key for part in found.parts if part.key]
                matches.append(_ContextMatch(record=Record(content=found.text), score=1.0))
        return matches

    def update(
        self,
        record_id: str,
        content: str | None = None,
        scope: str | None = None,
        categories: list[str] | None = None,
        metadata: dict[str, Any] | None = None,
        importance: float | None = None,
    ) -> Record:
        """Change one of the agent's own memories. Its scope cannot change."""
        with acting(self.storage.client, "read" if self.read_only else "change") as client:
            memory = client.get(record_id)
            stored = record_of(memory)
            if self.read_only:
                return stored
            if scope is not None and join_scope_paths(None, scope) != stored.scope:
                raise InvalidArgument(
                    "scope cannot be changed: forget the memory and store it again"
                )
            if metadata is not None:
                metadata = {**metadata, **scope_marks(memory)}
            changed = client.modify(
                record_id,
                content=content,
                tags=categories,
                metadata=metadata,
                importance=importance,
            )
        return record_of(changed)


def _memory_of(owner: object) -> MnemeshMemory | None:
    """The memory of an agent, a crew or a flow, if it is one of this adapter."""
    memory = getattr(owner, "memory", None)
    backing = getattr(memory, "_memory", memory)  # of a scope or a slice
    return backing if isinstance(backing, MnemeshMemory) else None


def _user_of(owner: object) -> str | None:
    """The user to whom the memory of an agent, a crew or a flow is bound."""
    memory = _memory_of(owner)
    return None if memory is None else memory.storage.client.user_id


def _run_of_agent(agent: object, /, *_: Any, **__: Any) -> Step:
    return raising_hidden_errors(_user_of(agent))


def _run_of_flow(flow: object, /, *_: Any, **__: Any) -> Step:
    return passing_on(_user_of(flow))


def _run_of_crew(crew: Any, /, *_: Any, **__: Any) -> Step:
    """It has the user of the crew's memory, else the only user of its agents' memories.

    Each task gets the outputs of the earlier ones, so one agent's user concerns the whole crew.
    """
    agents = [crew.manager_agent, *crew.agents, *(task.agent for task in crew.tasks)]
    users = {*map(_user_of, agents)} - {None}
    return passing_on(_user_of(crew) or (users.pop() if len(users) == 1 else None))


def _keeping_memory(copy: Callable[..., Any], agent: Any, args: Any, kwargs: Any) -> Any:
    """Make a copy of an agent, as in `kickoff_for_each`, keep its `MnemeshMemory`.

    `copy` builds the agent again from its dumped fields, which turns any subclass of `Memory` into
    a plain one. That one would send the agent's texts to CrewAI's default provider.
    """
    copied = copy(*args, **kwargs)
    if _memory_of(agent) is not None:
        copied.memory = agent.memory
    return copied


def _patches() -> Iterator[Patch]:
    for name in ("execute_task", "aexecute_task", "kickoff", "kickoff_async"):
        yield Patch(f"crewai:Agent.{name}", enclosing(_run_of_agent))
    yield Patch(f"{LITE_AGENT}.kickoff", enclosing(_run_of_agent), is_optional=True)
    for name in ("kickoff", "akickoff"):
        yield Patch(f"crewai:Crew.{name}", enclosing(_run_of_crew))
    for name in ("kickoff_async", "resume_async"):
        yield Patch(f"crewai:Flow.{name}", enclosing(_run_of_flow))
    yield Patch(
        "crewai.agents.agent_builder.base_agent:BaseAgent.copy",
        _keeping_memory,
        loss="a copy of an agent may get CrewAI's default memory",
    )


_RUN_PATCHES: Final = Patches("crewai", _patches())
