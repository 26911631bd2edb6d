"""Chooses the current claims that the language model sees beside new texts.

Without them it would invent another key for a changed value, or another name for the same person.
They have the agent, project, user, scope and metadata of the texts, and pass the same gateway.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

import trio

from mnemesh.scrub import scrub
from node.knowledge.labels import shared_labels
from node.knowledge.model.claim_keys import kind_of
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.passages import Passage
from node.knowledge.sourced_facts import THE_USER
from storage.postgres.pool import Tx
from storage.rows.knowledge import graphs, model_inputs
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.text.calendar_dates import day_of
from storage.text.compare.wording import topics_of
from storage.text.entity_names import GENERAL, canonical

MAX_KNOWN_BYTES: Final = 8_000
"""Of the known claims in one request: some 75. A claim that the model does not see cannot end."""
MAX_VALUE_CHARACTERS: Final = 200


def shown_key(claim: KnownClaim) -> str:
    """The key of a claim as the model sees it. It includes the group, which answers lack."""
    return claim.claim_key if claim.group_key == GENERAL else f"{claim.group_key}.{claim.claim_key}"


def shown_line(claim: KnownClaim) -> str:
    """A claim as the model sees it, on one line."""
    value = " ".join(scrub(claim.memory.content).split())[:MAX_VALUE_CHARACTERS]
    return f"{claim.entity} | {claim.aspect} | {shown_key(claim)} | {value}"


def dated_line(claim: KnownClaim) -> str:
    """`shown_line` with the day on which the claim was said."""
    return f"{shown_line(claim)} | {day_of(claim.said_at)}"


async def known_claims(
    model: LanguageModel, passages: Sequence[Passage], room: int
) -> list[KnownClaim]:
    """The claims that matter most to the passages and fit into `room` bytes."""
    context = model.context
    first = next(each.memory for each in passages if each.is_new)
    agent = context.agents.get(first.agent_id)
    if agent is None or not room:
        return []
    viewer = context.agents.viewer(agent.for_user(first.user_id))
    text = "\n".join(each.line for each in passages)

    async def read(tx: Tx) -> list[KnownClaim]:
        return await model_inputs.known_claims(
            tx,
            model.sendable(),
            await graphs.own(tx, viewer),
            like=first,
            metadata=shared_labels(first).metadata,
            text=text.lower(),
            user_entity=canonical(THE_USER),
        )

    candidates = await context.db.read(read)
    return await trio.to_thread.run_sync(_most_relevant, candidates, text, room)


def _most_relevant(candidates: Sequence[KnownClaim], text: str, room: int) -> list[KnownClaim]:
    """Claims that share rare words with the text come first; the others keep their order.

    Up to half of the room is kept for the main facts about the user.
    """
    wanted = topics_of(text)
    shared = {each.memory.id: wanted & topics_of(shown_line(each)) for each in candidates}
    frequency = Counter(topic for topics in shared.values() for topic in topics)

    def relevance(claim: KnownClaim) -> tuple[float, bool]:
        by_words = sum(1 / frequency[topic] for topic in sorted(shared[claim.memory.id]))
        return by_words, claim.entity == THE_USER

    ranked = sorted(candidates, key=relevance, reverse=True)
    main = [x for x in ranked if x.entity == THE_USER and kind_of(x.claim_key).often_changes]
    reserved = {each.memory.id for each in _within(main, room // 2)}
    ranked_by_need = sorted(ranked, key=lambda each: each.memory.id not in reserved)
    chosen = {each.memory.id for each in _within(ranked_by_need, room)}
    return [each for each in ranked if each.memory.id in chosen]


def _within(claims: Sequence[KnownClaim], room: int) -> list[KnownClaim]:
    """The leading claims whose lines fit into so many bytes."""
    sizes = accumulate(len(dated_line(each).encode()) for each in claims)
    return [each for each, size in zip(claims, sizes, strict=True) if size <= room]
