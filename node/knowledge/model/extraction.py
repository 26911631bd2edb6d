"""Asks the language model for the facts in some texts, and keeps those that the texts support."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, get_args

import trio

from node.config.sections import LanguageModelSection
from node.knowledge.assertion_changes import Predicate
from node.knowledge.model.answer_facts import supported_facts
from node.knowledge.model.conversation import MAX_CONTEXT_CHARACTERS, is_small_talk, with_context
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.known_claims import MAX_KNOWN_BYTES, dated_line, known_claims
from node.knowledge.model.passages import Passage, in_batches
from node.knowledge.model.prompt import Task
from node.knowledge.sourced_facts import SourcedFact
from storage.model import Memory
from storage.rows.maintenance import model_jobs

TYPES: Final = ("person", "organization", "place", "project", "system", "tool", "event", "concept")
LINKS: Final = (
    *("works_at", "works_on", "reports_to", "manages", "member_of", "founded", "studied_at"),
    *("lives_in", "located_in", "married_to", "knows", "owns", "built", "uses", "depends_on"),
    *("part_of", "related_to"),
)
EXTRACT: Final = Task(
    """Extract lasting facts from the numbered texts for a knowledge graph.
Each text begins with the day on which it was said, and its speaker. Texts marked (context) only \
help you to understand the others: take no fact from them alone.
entities: named people, organizations, places and things.
claims: one fact about an entity, as a short sentence with its name (value). Facts that can change \
separately get separate claims. A plan is a fact too, and so is the end of something.
- aspect is its topic, such as work, and key names the fact, such as employer.
- values is one if a new value of this key ends the old one, as with an address, and many if \
several can be true, as with allergies.
- date is when it became or will become true, and until is its last day if the text limits it. \
Write 2026-09-14, 2026-09 or 2026, as exact as the text allows. when has the words of the text \
that tell the time. Leave all three empty if the text does not say.
- replaces lists all claims that it makes untrue, such as "K2, K5": a new job may end an employer, \
a role and a manager.
- If a later text corrects or changes a fact, the earlier text still needs its own claim, or it \
cannot be marked as outdated. The later claim names it in replaces: C1 is the first claim of your \
answer, C2 the second, and so on.
links: a relation between two named entities that holds now.
assertions: a speaker's opinion, decision or doubt about an entity.
Copy each quote word for word from one text, with its typos, and long enough to stand alone. \
Write each value and content wholly in the language of its quote, and in the quote's own words: it \
is rejected unless the texts have its names, its numbers and at least half of its words. Only \
write out a relative date such as "last Friday". Do not translate, interpret or expand \
abbreviations. Use names instead of pronouns; "I" is the speaker. The entity "The user" has that \
name in every language, but a German value would say "Der Nutzer". Prefer what the user says or \
confirms to what the assistant says.
Lines labelled K1, K2 and so on are known claims, as entity | aspect | key | value | day said. \
Reuse their entity for the same person or thing, also under a nickname, and their aspect and key \
for the same fact. Never quote them, and repeat one only if the user states it again.
Skip small talk, questions, guesses, test data and general knowledge. Lists may be empty.""",
    {
        "entities": {"quote": (), "name": (), "type": TYPES},
        "claims": dict.fromkeys(("quote", "entity", "aspect", "key", "value"), ())
        | dict.fromkeys(("when", "date", "until"), ())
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
    model: LanguageModel,
    new: Sequence[Passage],
    known_room: int = MAX_KNOWN_BYTES,
    context_room: int = MAX_CONTEXT_CHARACTERS,
) -> list[SourcedFact]:
    """The supported facts in passages of one agent, user and scope. Raises as `model.ask`.

    The model also sees current claims and the turns before the passages, within these sizes.
    Small talk is not sent.
    """
    passages = await with_context(model, new, context_room)
    if is_small_talk(passages):
        return []
    known = await known_claims(model, passages, known_room)
    lines = [each.shown for each in passages]
    sources = [each.memory for each in passages] + [each.memory for each in known]
    task = extraction_task(model.settings())
    answer = await model.ask(task, lines, sources, [*map(dated_line, known)])
    types = task.lists["entities"]["type"]
    facts, counts = await trio.to_thread.run_sync(supported_facts, answer, passages, known, types)
    await model.context.db.transact(model_jobs.count_facts, counts)
    return facts


async def extract_texts(
    model: LanguageModel, texts: Sequence[Memory], limit: int
) -> list[SourcedFact]:
    """The facts in whole memories, until there are `limit`. Raises as `model.ask`."""
    found: list[SourcedFact] = []
    for batch in await trio.to_thread.run_sync(in_batches, texts):
        if len(found) < limit:
            found += await extract_passages(model, batch)
    return found
