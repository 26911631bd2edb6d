"""Sessions, and the context for a prompt.

    context = await client.context(question, session="chat-7")
    ...  # call the model with `context.text`
    await client.append_turns("chat-7", [asked, answered])

`client.api` has these operations with all their options, and those that read sessions.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, cast
from uuid import uuid4

from mnemesh.client.arguments import (
    Lifetime,
    Moment,
    as_tuple,
    chat_messages,
    lifetime_seconds,
    local_time,
    moment_text,
    query_text,
    time_text,
)
from mnemesh.client.chat import latest_texts, shortened
from mnemesh.client.exceptions import InvalidArgument, Refused
from mnemesh.client.recall_filters import FiltersLike, as_filters
from mnemesh.client.values import ChatMessage
from mnemesh.generated.operations import Api

if TYPE_CHECKING:
    from mnemesh import types


class SessionCalls(ABC):
    """The methods of `Client` for conversations."""

    @property
    @abstractmethod
    def api(self) -> Api: ...

    @abstractmethod
    def _is_users_run(self, user_id: str | None) -> bool: ...

    async def context(
        self,
        query: str | Sequence[Any] = "",
        max_tokens: int = 1_000,
        *,
        user_id: str | None = None,
        session: str | None = None,
        own_turns: bool = True,
        reach: Literal["local", "auto", "mesh"] | None = None,
        now: datetime | str | None = None,
        sections: Iterable[Literal["constraints", "profile", "memories", "summary", "recent"]] = (),
        include_general: bool = True,
        filters: FiltersLike | None = None,
        as_of: Moment | None = None,
        history: Iterable[str] = (),
        exclude: Iterable[str] = (),
        with_ids: bool = False,
        explain: bool = False,
    ) -> types.PromptContext:
        """What a model should know to answer `query`, as one `text` of at most `max_tokens`.

        `query`: a text, or the content parts of a message.
        `session`: the session in which the context is recorded. Without `own_turns` its turns are
        left out, for a prompt that contains them anyway; the profile still quotes them.
        `sections`: only these parts.
        `history`: the texts that the model gets anyway, which the context then does not repeat.
        `exclude`: the `key` of each part that the model still has from an earlier context.
        `with_ids`: each entry of the text begins with its memory's id, for corrections.
        `explain`: each part has a `reason`, and `left_out` has the best of the other memories.
        `reach`, `now`, `include_general`, `filters` and `as_of` are as for `recall`.
        """
        texts = as_tuple(history, "history")
        if not all(isinstance(each, str) for each in texts):
            raise InvalidArgument("history: expected the text of each message, as a string")
        return await self.api.context(
            query=query if isinstance(query, str) else query_text(query),
            max_tokens=max_tokens,
            user_id=user_id,
            session=session,
            own_turns=own_turns,
            reach=reach,
            now=local_time(now),
            sections=cast("Any", [*as_tuple(sections, "sections")]) or None,
            include_general=None if include_general else False,
            filters=as_filters(filters),
            as_of=moment_text(as_of, "as_of"),
            history=latest_texts(texts) or None,
            exclude=[*as_tuple(exclude, "exclude")] or None,
            with_ids=with_ids or None,
            explain=explain or None,
        )

    async def profile(
        self,
        user_id: str | None = None,
        *,
        max_tokens: int | None = None,
        as_of: Moment | None = None,
        now: datetime | str | None = None,
    ) -> types.UserProfile:
        """What is known about a user whatever the prompt, as a `text` and as `entries`.

        Each entry has a `memory_id`, with which it can be corrected or forgotten. `as_of`: the
        profile of that time. `now`: its time zone is that of the dates.
        """
        return await self.api.profile(
            user_id=user_id,
            max_tokens=max_tokens,
            as_of=moment_text(as_of, "as_of"),
            now=local_time(now),
        )

    async def start_session(
        self, session: str, *, user_id: str | None = None, harness: str | None = None
    ) -> types.SessionInfo:
        """Start a session under a key of your choice, or reopen it; `harness` names the program."""
        return await self.api.start_session(session=session, user_id=user_id, harness=harness)

    async def append_turns(
        self,
        session: str,
        messages: Iterable[Any],
        *,
        user_id: str | None = None,
        only_new: bool = False,
        idempotency_key: str | None = None,
        position: int | None = None,
        tags: str | Iterable[str] = (),
        visibility: Literal["global", "private"] | None = None,
        scrub: bool = True,
        ttl_s: Lifetime | None = None,
    ) -> types.AppendedTurns:
        """Store the messages that a session does not have yet; starts the session if necessary.

        `messages` have the forms of `remember_messages`. A single exchange is always stored, and
        with `only_new` any messages are. The client's own retries are safe; to repeat the call
        yourself, give an `idempotency_key`. Otherwise they may include history. If a message was
        edited or regenerated, the stored turns from there on are superseded. `position`: that of
        the first message; without it, the node compares the texts.
        The node removes credentials and `<private>` text, unless `scrub` is False. The new turns
        expire after `ttl_s`, which is a number of seconds or a timedelta. In a framework's run
        during which the user was erased, all messages count as `erased`.
        """
        if position is None and idempotency_key is None:
            idempotency_key = uuid4().hex
        sent = [
            message_fields(each, shortened(each.content, each.role))
            for each in chat_messages(messages)
        ]
        append = self.api.append_turns(
            session=session,
            messages=sent,
            user_id=user_id,
            only_new=only_new or None,
            idempotency_key=idempotency_key,
            position=position,
            tags=as_tuple(tags, "tags"),
            visibility=visibility,
            scrub=None if scrub else False,
            ttl_seconds=lifetime_seconds(ttl_s),
        )
        try:
            return await append
        except Refused as error:
            if error.code != "scope_erased" or not self._is_users_run(user_id):
                raise
        from mnemesh.types import AppendedTurns

        return AppendedTurns(session=session, next_position=0, ids=[], known=0, erased=len(sent))

    async def end_session(
        self,
        session: str,
        *,
        user_id: str | None = None,
        summary: str | None = None,
        scrub: bool = True,
    ) -> types.SessionInfo:
        """End a session; without a `summary` it gets an extractive one. `scrub` is as for turns."""
        return await self.api.end_session(
            session=session, user_id=user_id, summary=summary, scrub=None if scrub else False
        )


def message_fields(message: ChatMessage, content: str) -> Any:
    """A message in the form of the HTTP API."""
    fields = {"role": message.role, "content": content}
    if message.name is not None:
        fields["name"] = message.name
    if message.created_ms is not None:
        fields["created_at"] = time_text(message.created_ms)
    return fields
