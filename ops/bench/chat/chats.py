"""What the users have said before, and what they say during the measurement."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from ops.bench.quality_tasks import Turn, read_corpora
from ops.tooling.chat_texts import ChatTexts

DATA_FILE: Final = "longmemeval.json.gz"
USERS: Final = tuple(f"user-{number}" for number in range(20))
EXCHANGES_PER_CHAT: Final = 6

Message = dict[str, str]
History = Sequence[Turn]


@dataclass(frozen=True, slots=True)
class Chat:
    """A session of a user. Its first `stored` messages are there before the measurement."""

    user: str
    session: str
    messages: Sequence[Message]
    stored: int = 0

    def shard(self, nodes: int) -> int:
        """The number of the user's node. A hash would divide so few users unevenly."""
        return USERS.index(self.user) % nodes


class Chats:
    """Gives each user one history, and makes new chats from the remaining histories."""

    def __init__(self, histories: Sequence[History]) -> None:
        self._histories = histories
        self._exchanges = itertools.cycle(_exchanges_in(histories[len(USERS) :]))
        self._numbers = itertools.count()

    def past(self, users: Sequence[str], turns_each: int) -> list[Chat]:
        """The ended sessions of these users, each of whom continues where the last one stopped."""
        turns = itertools.cycle(itertools.chain(*self._histories[: len(USERS)]))
        chats: list[Chat] = []
        for user in users:
            own_turns = itertools.islice(turns, turns_each)
            for _, session in itertools.groupby(own_turns, lambda turn: turn.session):
                messages = [_dated_message(turn) for turn in session]
                chats.append(Chat(user, f"past-{len(chats)}", messages, len(messages)))
        return chats

    def new(self, users: Sequence[str], count: int, stored: int = 0) -> list[Chat]:
        """Chats for the users in turn, each with six exchanges after `stored` messages."""
        chats = []
        for number in itertools.islice(self._numbers, count):
            exchanges = itertools.islice(self._exchanges, stored // 2 + EXCHANGES_PER_CHAT)
            messages = [message for exchange in exchanges for message in exchange]
            chats.append(Chat(users[number % len(users)], f"new-{number}", messages, stored))
        return chats


def read_histories(folder: Path) -> list[History]:
    """The histories of LongMemEval, without blank turns."""
    file = folder / DATA_FILE
    if not file.is_file():
        raise SystemExit(f"{file} is missing; docs/performance.md has its format")
    corpora = read_corpora(file)
    if len(corpora) <= len(USERS):
        raise SystemExit(f"{file} must have more than {len(USERS)} histories")
    return [[turn for turn in corpus.turns if turn.text.strip()] for corpus in corpora]


def invent_histories() -> list[History]:
    """Histories with the sizes of LongMemEval's: 50 sessions of ten turns."""
    texts = ChatTexts(seed=1)
    histories: list[History] = []
    for _ in range(2 * len(USERS)):
        turns: list[Turn] = []
        while len(turns) < 500:
            for role, text in zip(("user", "assistant"), texts.exchange(), strict=True):
                turns.append(Turn(str(len(turns)), text, session=len(turns) // 10, role=role))
        histories.append(turns)
    return histories


def _exchanges_in(histories: Sequence[History]) -> Iterator[tuple[Message, Message]]:
    """Each prompt once: histories share some sessions, and a repeat could pass for a retry."""
    seen: set[str] = set()
    for prompt, reply in itertools.pairwise(itertools.chain(*histories)):
        if prompt.role == "user" and reply.role == "assistant" and prompt.text not in seen:
            seen.add(prompt.text)
            yield _message(prompt), _message(reply)


def _message(turn: Turn) -> Message:
    return {"role": turn.role or "user", "content": turn.text}


def _dated_message(turn: Turn) -> Message:
    if turn.time is None:
        return _message(turn)
    return _message(turn) | {"created_at": datetime.fromtimestamp(turn.time, UTC).isoformat()}
