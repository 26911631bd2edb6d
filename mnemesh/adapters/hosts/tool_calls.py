"""Carries out a model's calls of the tools, with a client that is bound to the sender."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, TypeVar

import msgspec

from mnemesh.adapters.common import query_of, session_key
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.tools import ANSWERS, FORGET, RECALL, REMEMBER
from mnemesh.assistants.forgetting import CONSENT_WORDS, asks_to_forget
from mnemesh.client import BlockingClient, InvalidArgument

A = TypeVar("A")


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
    began_at: datetime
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
            self.began_at,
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
        is_brief = len(self.prompt.split()) <= CONSENT_WORDS
        may_be_consent = is_brief and not asks_to_forget(self.prompt)
        consent_in = session_key(self.session) if may_be_consent else None
        done = user.api.forget_exchanges(ids, consent_in=consent_in)
        lines = [f"{ANSWERS['forgotten']} {len(done.forgotten)}"]
        if done.held:
            lines.append(f"{ANSWERS['held']} {', '.join(done.held)}")
        if done.unknown:
            lines.append(f"{ANSWERS['not_theirs']} {', '.join(done.unknown)}")
        return "\n".join(lines)


def _checked(arguments: Mapping[str, Any], kind: type[A]) -> A:
    try:
        return msgspec.convert(arguments, kind, strict=False)
    except msgspec.ValidationError as error:
        raise InvalidArgument(str(error)) from None
