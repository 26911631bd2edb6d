"""One client of the soak: its users come, chat, change their minds and leave.

No other client has these users, so it knows exactly what each answer may contain. It removes as
many turns as it adds, so the node has no reason to grow.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from mnemesh.client import Client
from ops.soak.expected import Lost, Returned, Turn, User
from ops.tooling.chat_texts import ChatTexts

TURNS_PER_USER: Final = 20  # on average
MOST_EXCHANGES: Final = 6  # of a visit

RETRY_CHANCE: Final = 0.05  # after an exchange
EDIT_CHANCE: Final = 0.05
FORGET_CHANCE: Final = 0.05
RESUME_CHANCE: Final = 0.3  # for a visit
END_CHANCE: Final = 0.5
ERASURE_CHANCE: Final = 0.2  # for a removal; the others forget a session


class Visits:
    """The calls for some users. They raise ClientError, Lost or Returned."""

    def __init__(
        self, client: Client, users: Sequence[User], seed: int, numbers: Iterator[int]
    ) -> None:
        """`numbers` name turns and sessions, and differ from those of every other client."""
        self.counts: Counter[str] = Counter()
        self._client = client
        self._users = users
        self._random = random.Random(seed)
        self._texts = ChatTexts(seed)
        self._numbers = numbers

    async def store_histories(self) -> None:
        for user in self._users:
            session = self._new_session(user)
            turns = [turn for _ in range(TURNS_PER_USER // 2) for turn in self._new_exchange()]
            await self._append(user, session, turns)

    async def visit(self) -> None:
        """Let one user chat, and then remove what is too much."""
        user = self._random.choice(self._users)
        if user.sessions and self._happens(RESUME_CHANCE):
            session = next(reversed(user.sessions))
        else:
            session = self._new_session(user)
        for _ in range(self._random.randint(1, MOST_EXCHANGES)):
            await self._exchange(user, session)
        if self._happens(END_CHANCE):
            await self._client.end_session(session, user_id=user.id)
        await self._check_stored(user)
        while sum(len(each.turns()) for each in self._users) > TURNS_PER_USER * len(self._users):
            await self._remove_user_or_session()

    async def check_all_users(self) -> None:
        for user in self._users:
            await self._check_stored(user)

    async def _exchange(self, user: User, session: str) -> None:
        prompt, reply = self._new_exchange()
        await self._check_context(user, prompt.content, session)
        await self._append(user, session, [prompt, reply])
        self.counts["exchanges"] += 1
        if self._happens(RETRY_CHANCE):
            await self._append(user, session, [])
            self.counts["retries"] += 1
        if self._happens(EDIT_CHANCE):
            await self._edit(user, session)
        if self._happens(FORGET_CHANCE):
            await self._forget_turn(user)

    async def _append(self, user: User, session: str, new_turns: Sequence[Turn]) -> None:
        """Send the whole conversation, of which the node must store only the new turns."""
        conversation = user.sessions[session]
        conversation += new_turns
        messages = [{"role": turn.role, "content": turn.content} for turn in conversation]
        position = 0 if len(messages) == 2 else None  # without it, a single exchange is always new
        appended = await self._client.append_turns(
            session, messages, user_id=user.id, position=position
        )
        if len(appended.ids) != len(new_turns):
            fault = Lost if len(appended.ids) < len(new_turns) else Returned
            raise fault(f"{len(new_turns)} new turns of {user.id} were stored as {appended}")
        for turn, memory_id in zip(new_turns, appended.ids, strict=True):
            turn.id = memory_id

    async def _edit(self, user: User, session: str) -> None:
        """Regenerate the last reply, or rewrite its prompt too."""
        conversation = user.sessions[session]
        count = self._random.randint(1, 2)
        replaced = [conversation.pop() for _ in range(count)]
        edits = self._new_exchange()[-count:]
        for turn in edits:
            turn.is_edit = True
        await self._append(user, session, edits)
        await self._check_gone(user, replaced)
        self.counts["edits"] += 1

    async def _forget_turn(self, user: User) -> None:
        # Forgetting an edit may rightly bring back what it replaced.
        if originals := [turn for turn in user.turns() if not turn.is_edit]:
            turn = self._random.choice(originals)
            await self._client.forget(turn.id, user_id=user.id)
            turn.is_forgotten = True
            await self._check_gone(user, [turn])
            self.counts["forgotten_turns"] += 1

    async def _remove_user_or_session(self) -> None:
        user = self._random.choice([each for each in self._users if each.turns()])
        if self._happens(ERASURE_CHANCE):
            await self._client.api.erase_user(user.id)
            removed = user.turns()
            user.sessions.clear()
            self.counts["erasures"] += 1
        else:
            oldest = next(iter(user.sessions))
            await self._client.api.forget_session(oldest, user_id=user.id)
            removed = user.sessions.pop(oldest)
            self.counts["forgotten_sessions"] += 1
        await self._check_gone(user, removed)

    async def _check_gone(self, user: User, removed: Sequence[Turn]) -> None:
        """Ask for a removed turn in its own words, which would rank it first."""
        query = self._random.choice(removed).content
        await self._check_context(user, query)
        await self._check_recall(user, query)
        await self._check_list(user)

    async def _check_stored(self, user: User) -> None:
        await self._check_list(user)
        if turns := user.turns():
            wanted = self._random.choice(turns)
            await self._check_recall(user, wanted.mark, wanted)

    async def _check_context(self, user: User, prompt: str, session: str | None = None) -> None:
        context = await self._client.context(
            prompt, user_id=user.id, session=session, own_turns=session is None
        )
        self.counts["degraded_answers"] += bool(context.degraded)
        user.check_answer("context", (part.id for part in context.parts), context.text)

    async def _check_recall(self, user: User, query: str, wanted: Turn | None = None) -> None:
        answer = await self._client.recall(query, user_id=user.id, limit=50)
        self.counts["degraded_answers"] += bool(answer.degraded)
        ids = [hit.id for hit in answer.hits]
        user.check_answer("recall", ids, " ".join(hit.content for hit in answer.hits))
        if wanted and wanted.id not in ids and not answer.degraded:
            raise Lost(f"the recall of {user.id} does not find {wanted.mark}, {wanted.id}")

    async def _check_list(self, user: User) -> None:
        page = await self._client.list(user_id=user.id)
        memories = list(page.memories)
        while page.cursor:
            page = await self._client.list(user_id=user.id, cursor=page.cursor)
            memories += page.memories
        user.check_list({memory.id: memory.content for memory in memories})

    def _new_session(self, user: User) -> str:
        session = f"chat-{next(self._numbers)}"
        user.sessions[session] = []
        return session

    def _new_exchange(self) -> list[Turn]:
        said = zip(("user", "assistant"), self._texts.exchange(), strict=True)
        return [Turn(role, next(self._numbers), text) for role, text in said]

    def _happens(self, chance: float) -> bool:
        return self._random.random() < chance
