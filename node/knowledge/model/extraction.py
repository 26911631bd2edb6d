"""Asks the language model for the facts in some texts, and keeps those that the texts support."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, get_args

import trio

from mnemesh.scrub import scrub
from node.config.sections import LanguageModelSection
from node.knowledge.assertion_changes import Predicate
from node.knowledge.model.answer_facts import supported_facts
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.known_claims import MAX_KNOWN_CHARACTERS, known_claims, shown_line
from node.knowledge.model.passages import Passage, in_batches
from node.knowledge.model.prompt import Task
from node.knowledge.sourced_facts import SourcedFact
from storage.model import Memory, Resident
from storage.rows.maintenance import model_jobs
from storage.rows.memory import memory_lists
from storage.text.quotes import closing_question, is_short
from storage.text.standing import is_own_words

TYPES: Final = ("person", "organization", "place", "project", "system", "tool", "event", "concept")
LINKS: Final = (
    *("works_at", "works_on", "reports_to", "manages", "member_of", "founded", "studied_at"),
    *("lives_in", "located_in", "married_to", "knows", "owns", "built", "uses", "depends_on"),
    *("part_of", "related_to"),
)
EXTRACT: Final = Task(
    """Extract lasting facts from the numbered texts for a knowledge graph.
entities: named people, organizations, places and things.
claims: one fact about an entity, as a short sentence with its name (value). aspect is its topic, \
such as work, and key names the fact, such as employer. date is when it became true, as \
YYYY-MM-DD, or empty if the text does not say. values is one if a new value of this key ends the \
old one, as with an address, and many if several can be true, as with allergies. replaces is \
the label of the known claim that it makes untrue, such as K2, or empty.
links: a relation between two named entities.
assertions: a speaker's opinion, decision or doubt about an entity.
Copy each quote word for word from one text, with its typos, and long enough to stand alone. \
Write each value and content in the language of its quote, and in the quote's own words: it is \
rejected unless the texts have its names, its numbers and at least half of its words. Do not \
translate, interpret or expand abbreviations. Use names instead of pronouns; "I" is the speaker, \
and the entity "The user" has that name in every language. Prefer what the user says or confirms \
to what the assistant says.
Lines labelled K1, K2 and so on are known claims, as entity | aspect | key | value. Reuse their \
entity for the same person or thing, and their aspect and key for the same fact. Never quote or \
repeat them.
Skip small talk, questions, guesses and general knowledge. Lists may be empty.""",
    {
        "entities": {"quote": (), "name": (), "type": TYPES},
        "claims": dict.fromkeys(("quote", "entity", "aspect", "key", "value", "date"), ())
        | {"values": ("one", "many"), "replaces": ()},
        "links": {"quote": (), "source": (), "type": LINKS, "target": ()},
        "assertions": {"quote": (), "entity": (), "predicate": get_args(Predicate), "content": ()},
    },
)


def extraction_task(settings: LanguageModelSection) -> Task:
    """EXTRACT with the operator's own instructions and entity types."""
    types = tuple(dict.fromkeys((*TYPES, *settings.entity_types)))
    return Task(
        "\n".join(filter(None, (EXTRACT.instructions, settings.instructions))),
        {**EXTRACT.lists, "entities": {**EXTRACT.lists["entities"], "type": types}},
    )


async def extract_passages(
    model: LanguageModel, passages: Sequence[Passage], known_room: int = MAX_KNOWN_CHARACTERS
) -> list[SourcedFact]:
    """The supported facts in passages of one agent, user and scope. Raises as `model.ask`.

    The model also sees up to `known_room` characters of current claims.
    """
    passages = await _with_questions(model, passages)
    known = await known_claims(model, passages, known_room)
    lines = [each.line for each in passages]
    sources = [each.memory for each in passages] + [each.memory for each in known]
    task = extraction_task(model.settings())
    answer = await model.ask(task, lines, sources, [*map(shown_line, known)])
    types = task.lists["entities"]["type"]
    facts, counts = await trio.to_thread.run_sync(supported_facts, answer, passages, known, types)
    await model.context.db.transact(model_jobs.count_facts, counts)
    return facts


async def _with_questions(model: LanguageModel, passages: Sequence[Passage]) -> list[Passage]:
    """The passages, with the question before each short answer that comes without it."""
    context = model.context
    rows = [each.memory for each in passages]
    places = {(row.sequence, row.position) for row in rows}
    answers = [
        row
        for row in rows
        if row.position and (row.sequence, row.position - 1) not in places
        if is_short(row.content) and is_own_words(row)
    ]
    if not answers or (agent := context.agents.get(answers[0].agent_id)) is None:
        return [*passages]
    viewer = context.agents.viewer(agent.for_user(answers[0].user_id))
    turns = [Resident.of(row, context.node.node_id) for row in answers]
    around = await context.db.read(memory_lists.around, turns, 1, viewer, context.now())
    asked = {
        (row.sequence, (row.position or 0) + 1): Passage(row, text[slice(*span)], None)
        for row in await model.read([row.id for rows in around for row in rows])
        if not is_own_words(row) and (span := closing_question(text := scrub(row.content)))
    }
    questions = {row.id: asked.get((row.sequence, row.position or 0)) for row in answers}
    pairs = ((questions.get(each.memory.id), each) for each in passages)
    return [passage for pair in pairs for passage in pair if passage is not None]


async def extract_texts(
    model: LanguageModel, texts: Sequence[Memory], limit: int
) -> list[SourcedFact]:
    """The facts in whole memories, until there are `limit`. Raises as `model.ask`."""
    found: list[SourcedFact] = []
    for batch in await trio.to_thread.run_sync(in_batches, texts):
        if len(found) < limit:
            found += await extract_passages(model, batch)
    return found
