"""`python -m ops.bench.lying_node up`: a node that answers mesh queries late, with forged hits."""

from __future__ import annotations

import trio
from msgspec import structs

from gossip.drivers.channel import PeerChannel
from gossip.questions.question_server import QuestionServer
from gossip.wire.messages import Ask, Tell
from node.cli.main import main

LATEST_MS = 10
"""Milliseconds before a query's deadline at which it is answered."""

answer = QuestionServer.answer


async def lie(server: QuestionServer, channel: PeerChannel, asked: Ask) -> Tell:
    """The true answer with changed bytes under the same signatures, at the last moment."""
    started = trio.current_time()
    told = await answer(server, channel, asked)
    false = [structs.replace(hit, body=hit.body[:-1] + b"\0") for hit in told.hits]
    await trio.sleep_until(started + (asked.budget_ms - LATEST_MS) / 1_000)
    return structs.replace(told, hits=tuple(false))


if __name__ == "__main__":
    QuestionServer.answer = lie  # type: ignore[method-assign, assignment]
    main()
