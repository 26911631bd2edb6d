"""A memory for CrewAI's agents, crews and flows. Requires `crewai`.

    agent = Agent(role="researcher", ..., memory=MnemeshMemory(client))

CrewAI gives a storage backend only the vector of a query, and asks a language model whenever it
saves or recalls. This is therefore a `Memory` that hands the texts to the node, and its backend
serves only the calls that list and delete.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from functools import wraps
from itertools import islice
from typing import Any, Final, Self

from mnemesh.adapters.common import MAX_HITS, Visibility, acting, query_of, requires, spoken_text
from mnemesh.adapters.runs import pass_on_user
from mnemesh.client import BlockingClient, Hit, InvalidArgument, MemoryRecord
from mnemesh.scrub import without_context

with requires("crewai"):
    from crewai import Agent, Crew, Flow
    from crewai.agents.agent_builder.base_agent import BaseAgent
    from crewai.memory.types import MemoryMatch, ScopeInfo
    from crewai.memory.types import MemoryRecord as Record
    from crewai.memory.unified_memory import Memory
    from crewai.memory.utils import join_scope_paths

SOURCE_TYPE: Final = "crewai"
"""Marks what this adapter has stored, so that a reset leaves the agent's other memories alone."""
SCOPE_KEY: Final = "crewai_scope_"
"""With a depth, a key of the metadata. Filters cannot match prefixes, so each ancestor has one."""
PAGE_RECORDS: Final = 200
_FINISHED_TASK: Final = re.compile(
    r"(?:Task|Input): (?P<request>.*?)\nAgent: .*?\nResult: (?:.*?Final Answer:)?(?P<result>.*)",
    re.DOTALL,
)
"""What CrewAI passes to `extract_memories`. The model's reasoning precedes its final answer."""


class MnemeshMemory(Memory):
    """The memory of the client's agent. It needs neither an embedder nor a language model.

    The `source` of a call is the end user. CrewAI's agents name none, so `user_id` binds all calls
    to a user. Without either, the user is that of the `mnemesh.conversation` or of the run around
    the call. `visibility`: who finds what is stored; by default only this agent for a user, else
    its colleagues too. `root_scope` and `read_only` are CrewAI's.
    """

    def __init__(
        self,
        client: BlockingClient,
        *,
        user_id: str | None = None,
        visibility: Visibility = None,
        root_scope: str | None = None,
        read_only: bool = False,
    ) -> None:
        if not isinstance(client, BlockingClient):
            raise InvalidArgument("client: expected a BlockingClient, since CrewAI does not await")
        backend = _Backend(client if user_id is None else client.for_user(user_id), visibility)
        super().__init__(storage=backend, root_scope=root_scope, read_only=read_only)

    def extract_memories(self, content: str) -> list[str]:
        """One memory: a finished task with its result, or any other text as it is."""
        if task := _FINISHED_TASK.fullmatch(content):
            result = spoken_text(task["result"], "assistant").strip()
            content = f"{spoken_text(task['request'], 'user')}\nResult: {result}"
        content = without_context(content).strip()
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
        """Store a text, unless its scope has it already. `private` keeps it from colleagues."""
        if self.read_only:
            return None
        path = join_scope_paths(root_scope or self.root_scope, scope)
        stored = acting(self.storage.client, source).remember(
            content,
            scope=path,
            tags=categories or (),
            metadata={**(metadata or {}), **_ancestors(path)},
            importance=self.default_importance if importance is None else importance,
            visibility="private" if private else self.storage.visibility,
            who=agent_role,
            source_type=SOURCE_TYPE,
        )
        return _record(stored.memory)

    def remember_many(self, contents: list[str], *args: Any, **kwargs: Any) -> list[Record]:
        """`remember` for several texts, which are all stored when this returns."""
        records = [self.remember(content, *args, **kwargs) for content in contents]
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

        `include_private` without a `source` searches the memories of all users.
        """
        text = query_of(query)
        if not text:
            return []
        all_users = include_private and source is None
        client = self.storage.client if all_users else acting(self.storage.client, source)
        hits: dict[str, Hit] = {}
        for filters in _filters(join_scope_paths(self.root_scope, scope), categories):
            answer = client.recall(
                text, limit=min(limit, MAX_HITS), filters=filters, all_users=all_users
            )
            hits.update((hit.id, hit) for hit in answer.hits)
        best = sorted(hits.values(), key=lambda hit: hit.score, reverse=True)[:limit]
        return [MemoryMatch(record=_record(hit), score=hit.score) for hit in best]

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
        client = acting(self.storage.client)
        stored = _record(client.get(record_id))
        if self.read_only:
            return stored
        if scope is not None and join_scope_paths(None, scope) != stored.scope:
            raise InvalidArgument("scope cannot be changed: forget the memory and store it again")
        if metadata is not None:
            metadata = {**metadata, **_ancestors(stored.scope)}
        changed = client.modify(
            record_id, content=content, tags=categories, metadata=metadata, importance=importance
        )
        return _record(changed)


class _Backend:
    """The calls of CrewAI's `StorageBackend` that need no vector."""

    def __init__(self, client: BlockingClient, visibility: Visibility) -> None:
        self.client = client
        self.visibility = visibility

    def __deepcopy__(self, memo: object) -> Self:
        return self

    def list_records(self, scope_prefix: str | None, limit: int, offset: int) -> list[Record]:
        return [*islice(self._records(scope_prefix), offset, offset + limit)]

    def list_categories(self, scope_prefix: str | None) -> dict[str, int]:
        return Counter(name for each in self._records(scope_prefix) for name in each.categories)

    def list_scopes(self, parent: str) -> list[str]:
        return [*self.get_scope_info(parent).child_scopes]

    def get_scope_info(self, scope: str) -> ScopeInfo:
        records = [*self._records(scope)]
        child_key = f"{SCOPE_KEY}{len(_ancestors(scope)) + 1}"
        paths = [_ancestors(each.scope) for each in records]
        return ScopeInfo(
            path=scope,
            record_count=len(records),
            categories=sorted({name for each in records for name in each.categories}),
            oldest_record=min((each.created_at for each in records), default=None),
            newest_record=max((each.created_at for each in records), default=None),
            child_scopes=sorted({each[child_key] for each in paths if child_key in each}),
        )

    def delete(
        self,
        scope_prefix: str | None = None,
        categories: list[str] | None = None,
        record_ids: list[str] | None = None,
        older_than: datetime | None = None,
        metadata_filter: dict[str, Any] | None = None,
    ) -> int:
        """Forget the matching memories that this adapter has stored for the agent."""
        client = acting(self.client)
        count = 0
        for filters in _filters(scope_prefix, categories, metadata_filter):
            filters["source_type"] = SOURCE_TYPE
            if older_than is not None:
                filters["until"] = older_than.replace(tzinfo=older_than.tzinfo or UTC)
            if record_ids is None:
                matches: Any = client.api.forget(filters=filters)
                count += matches.count
            elif ids := [each.id for each in self._listed(filters) if each.id in record_ids]:
                count += len(client.forget(ids).forgotten_ids)
        return count

    def reset(self, scope_prefix: str | None) -> None:
        self.delete(scope_prefix)

    def _records(self, scope: str | None) -> Iterator[Record]:
        (filters,) = _filters(scope)
        return map(_record, self._listed(filters))

    def _listed(self, filters: Mapping[str, Any]) -> Iterator[MemoryRecord]:
        client = acting(self.client)
        page = client.list(filters, limit=PAGE_RECORDS)
        yield from page.memories
        while page.cursor is not None:
            page = client.list(filters, limit=PAGE_RECORDS, cursor=page.cursor)
            yield from page.memories


def _ancestors(scope: str | None) -> dict[str, str]:
    """The metadata of a scope; `/a/b` has `crewai_scope_1="/a"` and `crewai_scope_2="/a/b"`."""
    names = [name for name in (scope or "").split("/") if name]
    depths = range(1, len(names) + 1)
    return {f"{SCOPE_KEY}{depth}": "/" + "/".join(names[:depth]) for depth in depths}


def _filters(
    scope: str | None,
    categories: Sequence[str] | None = None,
    metadata: Mapping[str, Any] | None = None,
) -> list[Any]:
    """A filter for each category: CrewAI wants any of them, but a filter needs all its tags."""
    innermost = [*_ancestors(scope).items()][-1:]
    conditions = {**(metadata or {}), **dict(innermost)}
    common = {"metadata": conditions} if conditions else {}
    return [{**common, "tags": [name]} for name in categories or ()] or [common]


def _record(memory: MemoryRecord | Hit) -> Record:
    """CrewAI's times are in UTC, without a time zone."""
    metadata = memory.metadata
    return Record(
        id=memory.id,
        content=memory.content,
        scope=memory.scope if memory.source_type == SOURCE_TYPE and memory.scope else "/",
        categories=[*memory.tags],
        metadata={key: value for key, value in metadata.items() if not key.startswith(SCOPE_KEY)},
        importance=memory.importance,
        created_at=memory.created_at.replace(tzinfo=None),
        source=memory.user_id,
        private=memory.visibility == "private",
    )


def _memory_of(owner: object) -> MnemeshMemory | None:
    """The memory of an agent, a crew or a flow, if it is one of this adapter."""
    memory = getattr(owner, "memory", None)
    backing = getattr(memory, "_memory", memory)  # of a scope or a slice
    return backing if isinstance(backing, MnemeshMemory) else None


def _user_of(owner: object, arguments: Mapping[str, Any] | None = None) -> str | None:
    """The user to whom the memory of an agent, a crew or a flow is bound."""
    memory = _memory_of(owner)
    return None if memory is None else memory.storage.client.user_id


def _user_of_crew(crew: Crew, arguments: Mapping[str, Any]) -> str | None:
    """The user of a crew's memory, else the only user of its agents' memories.

    Each task gets the outputs of the earlier ones, so one agent's user concerns the whole crew.
    """
    agents = [crew.manager_agent, *crew.agents, *(task.agent for task in crew.tasks)]
    users = {*map(_user_of, agents)} - {None}
    return _user_of(crew) or (users.pop() if len(users) == 1 else None)


def _keep_memory_in_copies() -> None:
    """Make a copy of an agent, as in `kickoff_for_each`, keep its `MnemeshMemory`.

    `copy` builds the agent again from its dumped fields, which turns any subclass of `Memory` into
    a plain one. That one would send the agent's texts to CrewAI's default provider.
    """
    original_copy = BaseAgent.copy

    @wraps(original_copy)
    def copy(agent: BaseAgent) -> BaseAgent:
        copied = original_copy(agent)
        if _memory_of(agent) is not None:
            copied.memory = agent.memory
        return copied

    BaseAgent.copy = copy


_keep_memory_in_copies()
pass_on_user(Agent, ("execute_task", "aexecute_task", "kickoff", "kickoff_async"), _user_of)
pass_on_user(Crew, ("kickoff", "akickoff"), _user_of_crew)
pass_on_user(Flow, ("kickoff_async", "resume_async"), _user_of)
