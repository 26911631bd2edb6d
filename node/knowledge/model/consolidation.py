"""Has the language model look for outdated claims and duplicate entities.

What it finds always waits for a reviewer.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from mnemesh.scrub import scrub
from node.knowledge.fact_rules import FoundFact
from node.knowledge.labels import Labels
from node.knowledge.model.answer_facts import CONFIDENCE
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.passages import day_label
from node.knowledge.model.prompt import Answer, Task
from node.knowledge.model.summaries import MAX_CHARACTERS, MIN_LINE, Line
from node.knowledge.sourced_facts import NEEDS_REVIEW, SourcedFact
from storage.model import Visibility, id_text
from storage.rows.knowledge import model_inputs
from storage.rows.knowledge.model_inputs import Statement
from storage.text.entity_names import canonical

MAX_LINE: Final = 600
"""Characters of one text."""
ENTITIES: Final = 40
"""Recently changed entities that a consolidation reads, besides those with similar names."""
CONSOLIDATE: Final = Task(
    """The numbered texts are the current facts of a knowledge graph, each after the name of its \
entity and the day on which it was said.
supersessions: the fact with the number old is no longer true because of the later fact new about \
the same entity. Facts that can both be true do not count.
merges: two different entity names that certainly mean the same person or thing. keep is the \
fuller name.
Lists may be empty.""",
    {"supersessions": {"old": (), "new": ()}, "merges": {"keep": (), "merge": ()}},
)


async def suggest_changes(model: LanguageModel, graph_id: int) -> list[SourcedFact]:
    """Supersessions and merges for the recently changed entities of a graph."""
    found = await model.context.db.read(
        model_inputs.recent_statements, model.sendable(), graph_id, ENTITIES
    )
    lines = lines_of(found)
    if len(lines) < 2:
        return []
    answer = await model.ask(CONSOLIDATE, [x.text for x in lines], [x.memory for x in lines])
    return changes_in(answer, found[: len(lines)])


def changes_in(answer: Answer, shown: Sequence[Statement]) -> list[SourcedFact]:
    """The supersessions and merges of an answer about these numbered statements."""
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
        or old.said_at > new.said_at
        or Labels.of(old.memory).scope_label != Labels.of(new.memory).scope_label
    ):
        return None
    is_private = new.memory.user_id is None and new.memory.visibility is not Visibility.GLOBAL
    if is_private and old.memory.visibility is Visibility.GLOBAL:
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
    fact = FoundFact(operation, payload, CONFIDENCE, NEEDS_REVIEW, quote)
    return SourcedFact(fact, source.memory, (other.memory,), why)


def _excerpt(statement: Statement) -> str:
    return _around(scrub(statement.memory.content), statement.entity)


def _around(text: str, name: str) -> str:
    start = 0 if len(text) <= MAX_LINE else max(text.lower().find(name.lower()) - MIN_LINE, 0)
    return text[start : start + MAX_LINE]


def lines_of(statements: Iterable[Statement]) -> list[Line]:
    """The leading statements that fit a request."""
    lines = []
    room = MAX_CHARACTERS
    for each in statements:
        period = {"holds from": each.holds_from, "until": each.holds_until}
        dates = [f"{word} {date}" for word, date in period.items() if date]
        label = ", ".join([each.entity, f"said {day_label(each.said_at)}", *dates])
        text = f"{label}: {_excerpt(each)}"
        if (room := room - len(text)) < 0:
            break
        lines.append(Line(each.memory, text, each.said_at))
    return lines
