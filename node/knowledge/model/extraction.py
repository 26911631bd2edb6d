"""Asks the language model for the facts in some texts, and keeps those that the texts support.

The model is not trusted. A fact needs a quote that is really in a text, which becomes its source,
and its names and most of its words must be in the texts. If it takes a word from a second text, as
when "she" is resolved, it is derived from that one too and forgotten with either.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, get_args

import trio

from mnemesh.scrub import scrub
from node.config.sections import LanguageModelSection
from node.knowledge.assertion_changes import Predicate
from node.knowledge.fact_rules import FoundFact, start_in
from node.knowledge.labels import shared_labels
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.prompt import Answer, Task, find_quote
from node.knowledge.sourced_facts import THE_USER, SourcedFact, speaker_of
from storage.model import Memory, Resident, iso_time, to_ms
from storage.rows.memory import memory_lists
from storage.text.dates import find_periods
from storage.text.entity_names import LINK_TYPES, MAX_NAME, UNKNOWN, canonical, refusal_of_name
from storage.text.quotes import closing_question, is_short
from storage.text.standing import is_own_words
from storage.text.terms import query_words, text_terms

MAX_CHARACTERS: Final = 4_000
"""Of the texts in one request."""
CONFIDENCE: Final = 0.6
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
old one, as with an address, and many if several can be true, as with allergies.
links: a relation between two named entities.
assertions: a speaker's opinion, decision or doubt about an entity.
Copy each quote word for word from one text. Use names instead of pronouns; "I" is the speaker. \
Skip small talk, questions, guesses and general knowledge. Lists may be empty.""",
    {
        "entities": {"quote": (), "name": (), "type": TYPES},
        "claims": dict.fromkeys(("quote", "entity", "aspect", "key", "value", "date"), ())
        | {"values": ("one", "many")},
        "links": {"quote": (), "source": (), "type": LINKS, "target": ()},
        "assertions": {"quote": (), "entity": (), "predicate": get_args(Predicate), "content": ()},
    },
)

USER_SLOTS: Final = {
    ("contact", "address"): r"(?:home_|postal_|street_)?address",
    ("contact", "phone"): r"(?:mobile_|cell_|tele)?phone(?:_number)?",
    ("contact", "email"): r"e_?mail(?:_address)?",
    ("home", "city"): r"(?:home_)?(?:city|town)|(?:place_of_|city_of_)?residence|location|lives_in",
    ("work", "employer"): r"employer|company|works_at|workplace",
    ("work", "job"): r"job(?:_title)?|occupation|profession",
}
"""The user's claims that models name in many ways. A new value must meet the old in one slot."""
_ONE_VALUE: Final = re.compile(
    rf"{'|'.join(USER_SLOTS.values())}|\w*(?:address|size)|name|age|birthday|time_?zone|budget"
)
"""Keys that have one value at a time, for a model that does not say."""
_MANY_VALUES: Final = re.compile(r"allerg|intoleran|medication|condition|hobb|like|child|pet\b")
"""Keys that keep all their values whatever the model says, since losing one could do harm."""


def extraction_task(settings: LanguageModelSection) -> Task:
    """EXTRACT with the operator's own instructions and entity types."""
    types = tuple(dict.fromkeys((*TYPES, *settings.entity_types)))
    return Task(
        "\n".join(filter(None, (EXTRACT.instructions, settings.instructions))),
        {**EXTRACT.lists, "entities": {**EXTRACT.lists["entities"], "type": types}},
    )


class Passage(NamedTuple):
    """A memory's text, or as much of it as fits a request."""

    memory: Memory
    text: str
    end: int | None
    """Where the next passage of the memory begins; None for the last."""

    @property
    def line(self) -> str:
        speaker = speaker_of(self.memory) or self.memory.who
        return f"{self.memory.created_at:%Y-%m-%d}{f' {speaker}' if speaker else ''}: {self.text}"


def passage_of(memory: Memory, start: int = 0, size: int = MAX_CHARACTERS) -> Passage:
    """Up to `size` characters from `start`, ending with a sentence if possible.

    The text is scrubbed whole, since a cut could separate a `<private>` tag from what it hides.
    """
    return _cut(memory, scrub(memory.content), start, size)


def _cut(memory: Memory, text: str, start: int, size: int) -> Passage:
    if len(text) <= start + size:
        return Passage(memory, text[start:], None)
    part = text[start : start + size]
    cuts = (part.rfind(mark, size // 2) for mark in ("\n", ". ", " "))
    length = next((cut + 1 for cut in cuts if cut > 0), size)
    return Passage(memory, part[:length], start + length)


async def extract_passages(model: LanguageModel, passages: Sequence[Passage]) -> list[SourcedFact]:
    """The supported facts in passages of one agent, user and scope. Raises as `model.ask`."""
    passages = await _with_questions(model, passages)
    lines, sources = [each.line for each in passages], [each.memory for each in passages]
    task = extraction_task(model.settings())
    answer = await model.ask(task, lines, sources)
    return supported_facts(answer, passages, task.lists["entities"]["type"])


async def _with_questions(model: LanguageModel, passages: Sequence[Passage]) -> list[Passage]:
    """The passages, with the question before each short answer that comes without it."""
    context, rows = model.context, [each.memory for each in passages]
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
    for batch in await trio.to_thread.run_sync(_batches, texts):
        if len(found) < limit:
            found += await extract_passages(model, batch)
    return found


def _batches(texts: Sequence[Memory]) -> list[list[Passage]]:
    batches: list[list[Passage]] = []
    room = 0
    for memory in texts:
        text, start = scrub(memory.content), 0
        while start < len(text):
            passage = _cut(memory, text, start, MAX_CHARACTERS)
            start, room = start + len(passage.text), room - len(passage.text)
            if room < 0 or shared_labels(batches[-1][0].memory) != shared_labels(memory):
                batches.append([])
                room = MAX_CHARACTERS - len(passage.text)
            batches[-1].append(passage)
    return batches


def supported_facts(
    answer: Answer, passages: Sequence[Passage], types: Sequence[str] = TYPES
) -> list[SourcedFact]:
    """The distinct items of an answer that pass the checks, as operations."""
    found: dict[str, SourcedFact] = {}
    for kind, items in answer.items():
        for item in items:
            if kind == "entities":
                item["type"] = item["type"].lower() if item["type"].lower() in types else UNKNOWN
            for fact in _facts(kind, item, passages):
                name = fact.fact.payload.get("name")
                found.setdefault(canonical(name) if name else repr(fact.fact.payload), fact)
    return sorted(found.values(), key=lambda each: each.fact.operation != "create_entity")


def _facts(
    kind: str, item: Mapping[str, str], passages: Sequence[Passage]
) -> Iterator[SourcedFact]:
    if item.get("entity", "").lower() == "user":  # as small models shorten it
        item = {**item, "entity": THE_USER}
    quotes = ((each, find_quote(item["quote"], each.text)) for each in passages)
    source, quote = next(
        ((one, quote) for one, quote in quotes if quote and quote in one.memory.content),
        (None, None),
    )
    if source is None or quote is None:
        return
    names = [item[field] for field in ("name", "entity", "source", "target") if field in item]
    words = " ".join(item.get(field, "") for field in ("value", "content"))
    labels = " ".join(item.get(field, "") for field in ("aspect", "key"))
    others = _other_sources(source, passages, names, words, labels)
    if others is not None:
        for operation, payload in _operations(kind, item, quote, source.memory):
            risk = "low" if operation == "create_entity" else "medium"
            fact = FoundFact(operation, payload, CONFIDENCE, risk, quote)
            yield SourcedFact(fact, source.memory, others)


def _other_sources(
    source: Passage, passages: Sequence[Passage], names: Sequence[str], words: str, labels: str
) -> tuple[Memory, ...] | None:
    """The other texts that a fact takes words from; None if the texts do not support it."""
    at = passages.index(source)
    nearest = [*passages[at::-1], *passages[at + 1 :]]
    used = []
    for name in names:
        if not name or len(name) > MAX_NAME or refusal_of_name(name, "person"):
            return None
        whole = re.compile(rf"(?<![A-Za-z0-9]){re.escape(name)}(?![A-Za-z0-9])", re.IGNORECASE)
        used.append(next((each for each in nearest if whole.search(each.line)), None))
    if None in used:
        return None
    terms = [(each, text_terms(each.line).weights) for each in nearest]

    def origins(text: str) -> list[Passage | None]:
        return [
            next((each for each, known in terms if any(form in known for form in forms)), None)
            for forms in query_words(text)
        ]

    for name in names:
        words = re.sub(re.escape(name), " ", words, flags=re.IGNORECASE)
    said = origins(words)
    if 2 * said.count(None) > len(said):
        return None
    used += [*said, *origins(labels.replace("_", " "))]
    return tuple(
        {x.memory.id: x.memory for x in used if x and x.memory is not source.memory}.values()
    )


def _operations(
    kind: str, item: Mapping[str, str], quote: str, source: Memory
) -> Iterator[tuple[str, dict[str, Any]]]:
    if kind == "entities":
        yield "create_entity", {"name": item["name"], "entity_type": item["type"]}
    elif kind == "claims" and item["value"] and item["key"]:
        claim = {"entity": item["entity"], **_slot(item), "value": item["value"]}
        if start := _start(item["date"], quote, source.created_at):
            claim["created_at"] = iso_time(start)
        yield "set_claim_value" if _has_one_value(item) else "add_claim_value", claim
    elif kind == "links" and canonical(item["source"]) != canonical(item["target"]):
        link = {"source_entity": item["source"], "target_entity": item["target"]}
        if item["type"] in LINK_TYPES and item["type"] != "related_to":
            yield "create_link", link | {"link_type": item["type"]}
        else:
            yield "create_link", link | {"link_type": "related_to", "reason": quote}
    elif kind == "assertions" and item["content"] and item["predicate"] in get_args(Predicate):
        yield "create_entity", {"name": item["entity"], "entity_type": UNKNOWN}
        said = {name: item[name] for name in ("entity", "predicate", "content")}
        yield "create_assertion", said | {"asserted_at": iso_time(source.created_at)}


def _key(item: Mapping[str, str]) -> str:
    return re.sub(r"\W+", "_", item["key"].lower()).removeprefix("current_").removeprefix("new_")


def _slot(item: Mapping[str, str]) -> dict[str, str]:
    """The aspect and key of a claim."""
    aspect, key = item["aspect"] or "general", item["key"]
    is_at_work = "work" in aspect.lower()  # where "address" and "phone" are those of the office
    if canonical(item["entity"]) == canonical(THE_USER) and _has_one_value(item):
        for slot, pattern in USER_SLOTS.items():
            if re.fullmatch(pattern, _key(item)) and (slot[0] == "work" or not is_at_work):
                aspect, key = slot
    return {"aspect": aspect, "claim_key": key}


def _has_one_value(item: Mapping[str, str]) -> bool:
    """Whether a new value of a claim ends the old one."""
    if _MANY_VALUES.search(_key(item)):
        return False
    said = item.get("values", "").lower()
    return said == "one" or (said != "many" and bool(_ONE_VALUE.fullmatch(_key(item))))


def _start(date: str, quote: str, said_at: datetime) -> datetime | None:
    """The model's date if the quote names a period that contains it, else the quote's own."""
    if not date:
        return None
    with suppress(ValueError):
        day = datetime.strptime(date[:10], "%Y-%m-%d").replace(tzinfo=UTC)
        periods = (each.period for each in find_periods(quote, said_at))
        if day <= said_at and any(0 <= first <= to_ms(day) < end for first, end in periods):
            return day
    return start_in(quote, said_at)
