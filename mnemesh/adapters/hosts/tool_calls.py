"""Carries out a model's calls of the tools, with a client that is bound to the sender."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from mnemesh.adapters.common import query_of, session_key
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.tools import ANSWERS, FORGET, RECALL, REMEMBER
from mnemesh.assistants.forgetting import CONSENT_WORDS, REMOVAL, asks_to_forget
from mnemesh.client import BlockingClient, InvalidArgument, Refused

if TYPE_CHECKING:
    from mnemesh.types import MemoryInfo

A = TypeVar("A")

QUESTION_CHARS: Final = 300
"""A question that waits for consent is this close to the end of an answer."""
TURNS_TO_REPLY: Final = 8
"""The turns in which a reply is looked for, since several messages in a row can have one."""
STATEMENT_WORDS: Final = 3
"""A shorter message, such as "Yes please", means something else each time that it is sent."""
SEARCHED_CHARS: Final = 100


class _Query(msgspec.Struct):
    query: str


class _Note(msgspec.Struct):
    content: str
    replaces: list[str] | None = None
    share: bool | None = None


class _Ids(msgspec.Struct):
    ids: list[str]


class ToolCalls(msgspec.Struct, frozen=True):
    """The calls that answer one `prompt` of a user in a session."""

    memory: HostMemory
    user_id: str
    session: str
    prompt: str
    may_share: bool

    def run(self, name: str, arguments: Mapping[str, Any]) -> str:
        """What the model is told. Raises ClientError."""
        if name == RECALL:
            return self._recall(_checked(arguments, _Query).query)
        if name == REMEMBER:
            return self._remember(_checked(arguments, _Note))
        if name == FORGET:
            ids = _checked(arguments, _Ids).ids
            return self.memory.call(self.user_id, lambda user: self._forget(user, ids))
        raise InvalidArgument(f"unknown tool: {name}")

    def _recall(self, query: str) -> str:
        def search(user: BlockingClient) -> str:
            return user.context(query_of(query), self.memory.max_tokens, with_ids=True).text

        return self.memory.call(self.user_id, search) or ANSWERS["nothing"]

    def _remember(self, note: _Note) -> str:
        if note.share and not self.may_share:
            raise InvalidArgument(ANSWERS["not_shared"])
        stored = self.memory.remember(
            None if note.share else self.user_id,
            content=note.content,
            replaces=note.replaces or [],
            visibility="global" if note.share else self.memory.visibility,
            scrub=True,
        )
        if stored is None:
            return ANSWERS["waiting"]
        answer = f"{ANSWERS['shared' if note.share else 'stored']} {stored.id}"
        return f"{ANSWERS['scrubbed']}\n{answer}" if stored.scrubbed else answer

    def _forget(self, user: BlockingClient, ids: list[str]) -> str:
        doomed: list[str] = []
        refused = []
        for memory_id in ids:
            memory = _own_memory(user, memory_id)
            if memory is None:
                refused.append(memory_id)
                continue
            for each in (memory, *_repetitions(user, memory)):
                doomed += [each.id, *_rest_of_exchange(user, each)]
        doomed += self._request_that_awaits_consent(user)
        forgotten, held = _forget_all(user, [*dict.fromkeys(doomed)])
        lines = [f"{ANSWERS['forgotten']} {len(forgotten)}"]
        if held:
            lines.append(f"{ANSWERS['held']} {', '.join(held)}")
        if refused:
            lines.append(f"{ANSWERS['not_theirs']} {', '.join(refused)}")
        return "\n".join(lines)

    def _request_that_awaits_consent(self, user: BlockingClient) -> list[str]:
        """The last exchange, if it is "Shall I delete your address?" and the prompt says yes."""
        if len(self.prompt.split()) > CONSENT_WORDS or asks_to_forget(self.prompt):
            return []
        key = session_key(self.session)
        try:
            end = user.api.get_session(key, limit=1).next_position
        except Refused as error:
            if error.code != "not_found":
                raise
            return []
        turns = user.api.get_session(key, position=max(end - 2, 0), limit=2).turns
        said = "\n".join(turn.content for turn in turns).lower()
        is_question = re.search("[?？]", said[-QUESTION_CHARS:]) is not None
        return [turn.id for turn in turns] if is_question and re.search(REMOVAL, said) else []


def _checked(arguments: Mapping[str, Any], kind: type[A]) -> A:
    try:
        return msgspec.convert(arguments, kind, strict=False)
    except msgspec.ValidationError as error:
        raise InvalidArgument(str(error)) from None


def _own_memory(user: BlockingClient, memory_id: str) -> MemoryInfo | None:
    """The memory, if this agent has stored it for this user."""
    try:
        memory = user.api.get(memory_id)
    except Refused as error:
        if error.code not in ("not_found", "invalid"):
            raise
        return None
    return memory if _is_own(user, memory) else None


def _is_own(user: BlockingClient, memory: MemoryInfo) -> bool:
    assert user.node is not None
    return memory.user_id == user.user_id and memory.agent == user.node.agent and not memory.node


def _repetitions(user: BlockingClient, memory: MemoryInfo) -> list[MemoryInfo]:
    """The user's messages with the same text, as after a retry. A context shows only one."""
    if memory.who != "user" or len(memory.content.split()) < STATEMENT_WORDS:
        return []
    found = user.api.list(contains=memory.content[:SEARCHED_CHARS], who=["user"]).memories
    return [each for each in found if each.content == memory.content and _is_own(user, each)]


def _rest_of_exchange(user: BlockingClient, turn: MemoryInfo) -> list[str]:
    """The reply to a message, which often repeats it, or the message before a reply."""
    if turn.type != "turn" or turn.sequence is None or turn.position is None:
        return []
    is_reply = turn.who == "assistant"
    position = turn.position - 1 if is_reply else turn.position + 1
    if position < 0:
        return []
    limit = 1 if is_reply else TURNS_TO_REPLY
    turns = user.api.get_session(turn.sequence, position=position, limit=limit).turns
    in_row = (each for at, each in enumerate(turns, position) if each.position == at)
    return [each.id for each in in_row if (each.who == "assistant") != is_reply][:1]


def _forget_all(user: BlockingClient, ids: list[str]) -> tuple[list[str], list[str]]:
    """The ids that are gone, and those that a hold keeps."""
    if not ids:
        return [], []
    done: Any = user.api.forget(ids=ids)
    return done.forgotten, done.held or []
