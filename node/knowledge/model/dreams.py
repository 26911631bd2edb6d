"""A dreaming pass over one graph: one request for each entity whose claims have changed.

The answer summarises the entity by topic, and may propose corrections. The summary of the graph
costs no request, since it is made of what the pass has written.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from node.knowledge.labels import shared_labels
from node.knowledge.model.consolidation import CONSOLIDATE, changes_in, lines_of
from node.knowledge.model.errors import BadAnswer
from node.knowledge.model.gateway import ACTOR, LanguageModel, SourceChanged
from node.knowledge.model.prompt import Task
from node.knowledge.model.summaries import (
    MAX_SENTENCES,
    RULES,
    SENTENCES,
    Sentence,
    alike,
    store_summary,
    supported_sentences,
)
from node.knowledge.sourced_facts import propose_facts
from storage.errors import NotFound
from storage.model import AgentProfile, Memory, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import model_inputs
from storage.rows.knowledge.model_inputs import Sendable, Statement

log = logging.getLogger(__name__)

ENTITIES: Final = 10
"""The most entities, and so requests, of one pass."""
NAMESAKES: Final = 3
"""Entities with a similar name that are shown, with one statement each."""
DREAM: Final = Task(
    f"""Summarise what is known about the entity of the first text.
sentences: at most {MAX_SENTENCES}, each of which gathers the facts on one topic with their dates, \
as in "Trips: Jasper (May 2026), Banff (July 2026)". {RULES}
{CONSOLIDATE.instructions}""",
    {**SENTENCES, **CONSOLIDATE.lists},
)


class _Written(NamedTuple):
    """The summary of an entity, and all that the model saw for it."""

    sentences: Sequence[Sentence]
    sources: Sequence[Memory]


async def dream(model: LanguageModel, agent: AgentProfile, graph_id: int) -> None:
    """Run a pass. Raises ModelUnavailable and BudgetSpent."""
    db = model.context.db
    changed = await db.read(model_inputs.changed_entities, model.sendable(), graph_id, ENTITIES)
    written: list[_Written] = []
    for entity, digest in changed.items():
        try:
            written += await _dream_about(model, agent, graph_id, entity)
        except (SourceChanged, NotFound):
            continue  # its texts or the entity were just deleted
        except BadAnswer as error:
            log.warning("an entity is summarised when its claims next change: %s", error)
        await db.transact(model_inputs.mark_entity_dreamed, entity, digest)
    if written:
        with suppress(NotFound):  # as above
            await _summarise_graph(model, agent, written)


async def _dream_about(
    model: LanguageModel, agent: AgentProfile, graph_id: int, entity: bytes
) -> list[_Written]:
    """The entity's new summary, or nothing if there is too little to say."""
    claims, namesakes = await model.context.db.read(_statements, model.sendable(), graph_id, entity)
    if len(claims) < 2:
        return []
    shown = [*claims, *namesakes]
    lines = lines_of(shown)
    sources = [each.memory for each in lines]
    answer = await model.ask(DREAM, [each.text for each in lines], sources)
    await propose_facts(model.context, agent, changes_in(answer, shown[: len(lines)]), ACTOR)
    sentences = supported_sentences(answer["sentences"], lines[: len(claims)])
    await store_summary(model, agent, sentences, sources, {"entity": id_text(entity)})
    return [_Written(sentences, sources)]


async def _statements(
    tx: Tx, rule: Sendable, graph_id: int, entity: bytes
) -> tuple[list[Statement], list[Statement]]:
    """The claims of an entity that can share a summary, and statements about its namesakes."""
    claims = await model_inputs.claims(tx, rule, graph_id, entity)
    chosen = alike([each.memory for each in claims])
    labels = {shared_labels(each) for each in chosen}
    similar = await model_inputs.recent_statements(tx, rule, graph_id, NAMESAKES, entity)
    namesakes = {
        each.entity_id: each
        for each in similar
        if each.entity_id != entity and shared_labels(each.memory) in labels
    }
    return [x for x in claims if x.memory in chosen], [*namesakes.values()][:NAMESAKES]


async def _summarise_graph(
    model: LanguageModel, agent: AgentProfile, written: Sequence[_Written]
) -> None:
    """Store the sentences about what was said last."""
    labels = shared_labels(written[0].sources[0])
    written = [each for each in written if shared_labels(each.sources[0]) == labels]
    sentences = [sentence for each in written for sentence in each.sentences]
    sentences.sort(key=lambda each: each.line.said_at, reverse=True)
    sources = [source for each in written for source in each.sources]
    await store_summary(model, agent, sentences[:MAX_SENTENCES], sources, {})
