"""What the language model makes of many texts: summaries, supersessions and merges.

A summary is stored at once, since it changes no fact. It is derived from every text that the model
saw for it. Supersessions and merges always wait for a reviewer.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from mnemesh.scrub import scrub
from node.knowledge.fact_rules import FoundFact
from node.knowledge.labels import Labels, shared_labels
from node.knowledge.model.answer_facts import CONFIDENCE
from node.knowledge.model.errors import BadAnswer
from node.knowledge.model.gateway import ACTOR, LanguageModel
from node.knowledge.model.passages import passage_of
from node.knowledge.model.prompt import Task, find_quote
from node.knowledge.sourced_facts import SourcedFact, apply_fact
from storage.model import AgentProfile, Memory, id_text
from storage.rows.knowledge import model_inputs
from storage.rows.knowledge.model_inputs import Statement
from storage.text.entity_names import canonical
from storage.text.terms import query_words, text_terms

MAX_CHARACTERS: Final = 8_000
"""Of the texts in one request."""
MAX_LINE: Final = 600
"""Characters of one text."""
MIN_LINE: Final = 150
MAX_SENTENCES: Final = 8
ENTITIES: Final = 40
"""Recently changed entities that a consolidation reads, besides those with similar names."""


def _summary_task(subject: str) -> Task:
    return Task(
        f"Summarise {subject} in at most {MAX_SENTENCES} short sentences, in the language of the "
        "texts. Use only what the texts say. Give each sentence a quote that supports it, copied "
        "word for word from one text.",
        {"sentences": {"quote": (), "sentence": ()}},
    )


SESSION: Final = _summary_task("this conversation (goal, decisions, results, open tasks)")
ENTITY: Final = _summary_task("what is known about the entity that these facts share")
DREAM: Final = _summary_task("the main themes and changes in these recently learnt facts")
CONSOLIDATE: Final = Task(
    """The numbered texts are dated facts of a knowledge graph, each after the name of its entity.
supersessions: the fact with the number old is no longer true because of the later fact new about \
the same entity. Facts that can both be true do not count.
merges: two different entity names that certainly mean the same person or thing. keep is the \
fuller name.
Lists may be empty.""",
    {"supersessions": {"old": (), "new": ()}, "merges": {"keep": (), "merge": ()}},
)


class _Line(NamedTuple):
    memory: Memory
    text: str


async def summarise_turns(
    model: LanguageModel, agent: AgentProfile, session: str, turns: Sequence[Memory]
) -> None:
    """Store the summary of a session. Of a long one the model reads the start and the end."""
    turns = _alike(turns)
    most = MAX_CHARACTERS // MIN_LINE
    if len(turns) > most:
        turns = [*turns[: most // 4], *turns[most // 4 - most :]]
    size = MAX_CHARACTERS // len(turns)
    lines = [_Line(each, passage_of(each, 0, size).line) for each in turns]
    await _summarise(model, agent, SESSION, lines, {"session": session})


async def summarise_claims(
    model: LanguageModel, agent: AgentProfile, claims: Sequence[Statement], entity: bytes | None
) -> bool:
    """Store the summary of an entity, or of a whole pass; False if there is too little to say."""
    alike = {each.id for each in _alike([each.memory for each in claims])}
    lines = _lines(each for each in claims if each.memory.id in alike)
    if len(lines) < 2:
        return False
    if entity is None:
        await _summarise(model, agent, DREAM, lines, {})
    else:
        await _summarise(model, agent, ENTITY, lines, {"entity": id_text(entity)})
    return True


async def _summarise(
    model: LanguageModel,
    agent: AgentProfile,
    task: Task,
    lines: Sequence[_Line],
    subject: Mapping[str, Any],
) -> None:
    sources = [each.memory for each in lines]
    answer = await model.ask(task, [each.text for each in lines], sources)
    supported: dict[str, tuple[Memory, str]] = {}
    known = {term for each in lines for term in text_terms(each.text).weights}
    for item in answer["sentences"][:MAX_SENTENCES]:
        words = query_words(item["sentence"])
        if not words or 2 * sum(map(known.isdisjoint, words)) > len(words):
            continue  # models put real quotes beside invented sentences
        for memory in sources:
            if quote := find_quote(item["quote"], memory.content):
                supported.setdefault(item["sentence"], (memory, quote))
    if not supported:
        raise BadAnswer("the language model's summary has no sentence that the texts support")
    (source, quote), *_ = supported.values()
    payload = {**subject, "content": " ".join(supported)}
    fact = FoundFact("write_summary", payload, CONFIDENCE, "low", quote)
    quotes = [quote for _, quote in supported.values()]
    others = tuple(each for each in sources if each is not source)
    await apply_fact(model.context, agent, SourcedFact(fact, source, others), quotes, ACTOR)


async def suggest_changes(model: LanguageModel, graph_id: int) -> list[SourcedFact]:
    """Supersessions and merges for the recently changed entities of a graph."""
    found = await model.context.db.read(
        model_inputs.recent_statements, model.sendable(), graph_id, ENTITIES
    )
    lines = _lines(found)
    if len(lines) < 2:
        return []
    shown = found[: len(lines)]
    answer = await model.ask(CONSOLIDATE, [x.text for x in lines], [x.memory for x in lines])
    numbered = {str(number): each for number, each in enumerate(shown, 1)}
    named = {canonical(each.entity): each for each in reversed(shown)}
    changes = [
        _supersession(numbered.get(item["old"].strip("[]")), numbered.get(item["new"].strip("[]")))
        for item in answer["supersessions"]
    ]
    changes += [
        _merge(named.get(canonical(item["keep"])), named.get(canonical(item["merge"])))
        for item in answer["merges"]
    ]
    return [*{repr(each.fact.payload): each for each in changes if each}.values()]


def _supersession(old: Statement | None, new: Statement | None) -> SourcedFact | None:
    if old is None or new is None or old is new or old.aspect_id is None or new.aspect_id is None:
        return None
    if (
        old.entity_id != new.entity_id
        or old.kind != "attribute"
        or old.memory.stated_at > new.memory.stated_at
        or Labels.of(old.memory).scope_label != Labels.of(new.memory).scope_label
    ):
        return None
    payload = {
        "entity": id_text(old.entity_id),
        "aspect": id_text(old.aspect_id),
        "group_key": old.group_key,
        "claim_key": old.claim_key,
        "attribute": id_text(old.memory.id),
        "superseded_by": id_text(new.memory.id),
    }
    why = f'"{_excerpt(new)}" replaces "{_excerpt(old)}"'
    return _for_review("supersede_claim_value", payload, why, new, old)


def _merge(kept: Statement | None, merged: Statement | None) -> SourcedFact | None:
    if kept is None or merged is None or kept.entity_id == merged.entity_id:
        return None
    payload = {
        "entity": id_text(kept.entity_id),
        "sources": [id_text(merged.entity_id)],
        "force": True,
    }
    why = f"{merged.entity} is another name of {kept.entity}"
    return _for_review("merge_entities", payload, why, merged, kept)


def _for_review(
    operation: str, payload: Mapping[str, Any], why: str, source: Statement, other: Statement
) -> SourcedFact:
    quote = _around(source.memory.content, source.entity)
    fact = FoundFact(operation, payload, CONFIDENCE, "review_required", quote)
    return SourcedFact(fact, source.memory, (other.memory,), why)


def _excerpt(statement: Statement) -> str:
    return _around(scrub(statement.memory.content), statement.entity)


def _around(text: str, name: str) -> str:
    start = 0 if len(text) <= MAX_LINE else max(text.lower().find(name.lower()) - MIN_LINE, 0)
    return text[start : start + MAX_LINE]


def _lines(statements: Iterable[Statement]) -> list[_Line]:
    """The leading statements that fit a request."""
    lines = []
    room = MAX_CHARACTERS
    for each in statements:
        text = f"{each.entity}, {each.memory.created_at:%Y-%m-%d}: {_excerpt(each)}"
        if (room := room - len(text)) < 0:
            break
        lines.append(_Line(each.memory, text))
    return lines


def _alike(memories: Sequence[Memory]) -> list[Memory]:
    """The largest group with the same scope and metadata, which callers use to keep data apart."""
    groups: dict[Labels, list[Memory]] = {}
    for each in memories:
        groups.setdefault(shared_labels(each), []).append(each)
    return max(groups.values(), key=len, default=[])
