"""The CPU time of an append, beside that of an earlier commit.

Both nodes get the same chats in short turns, so that a drifting machine slows both alike. The time
is that of each node and its PostgreSQL, until they are idle again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from ops.bench.bench_node import cpu_s
from ops.bench.chat.chats import EXCHANGES_PER_CHAT, USERS, Chat, Chats, History
from ops.bench.result import Result
from ops.bench.sides import MOST_TIME, Comparison, Side, wait_until_tuned

AGENT: Final = "default"
WARM_UP_CHATS: Final = 20


def measure(
    sides: Sequence[Side], histories: Sequence[History], appends: int, result: Result
) -> None:
    """Make about that many appends of each kind on each side."""
    chats = Chats(histories)
    _cpu_s_for(sides, [*_exchanges(chats.new(USERS, WARM_UP_CHATS))])
    count = max(appends // EXCHANGES_PER_CHAT, 1)
    loads = {
        "exchange": [*_exchanges(chats.new(USERS, count))],
        "history": [*_histories(chats.new(USERS, count))],
    }
    for name, calls in loads.items():
        own, other = _cpu_s_for(sides, calls)
        result.figures[f"{name}_cpu_ms"] = round(1000 * own / len(calls), 2)
        what = "CPU time by the earlier commit's"
        result.check(f"append_{name}", what, own / other, "<=", MOST_TIME)


def _exchanges(chats: Sequence[Chat]) -> Iterator[dict[str, Any]]:
    for chat in chats:
        for end in range(2, len(chat.messages) + 1, 2):
            messages = chat.messages[end - 2 : end]
            yield _call(chat, messages) | {"only_new": True}


def _histories(chats: Sequence[Chat]) -> Iterator[dict[str, Any]]:
    for chat in chats:
        for end in range(2, len(chat.messages) + 1, 2):
            yield _call(chat, chat.messages[:end])


def _call(chat: Chat, messages: Sequence[Any]) -> dict[str, Any]:
    return {"session": chat.session, "messages": messages, "user": chat.user}


def _cpu_s_for(sides: Sequence[Side], calls: Sequence[dict[str, Any]]) -> list[float]:
    before = [cpu_s(side.node) for side in sides]
    Comparison(sides, "append_turns").run(AGENT, calls)
    wait_until_tuned(sides)
    return [cpu_s(side.node) - earlier for side, earlier in zip(sides, before, strict=True)]
