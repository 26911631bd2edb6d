"""Chooses among the facts of a text that is read again, after it has lost one with another text.

Left alone, a second reading would double the text's claims, and bring back those that have ended.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from node.knowledge.sourced_facts import SourcedFact
from storage.model import MemoryId, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import claim_sources, model_inputs
from storage.text.compare.wording import content_words


async def only_lost_facts(
    tx: Tx, facts: Sequence[SourcedFact], ended_by: Mapping[MemoryId, MemoryId | None]
) -> list[SourcedFact]:
    """Leave out what the texts have given already, in whatever words.

    `ended_by` has the texts that are read again, each with what had replaced its lost facts.
    """
    stated = await model_inputs.facts_of_texts(tx, [*ended_by])
    versions = await claim_sources.versions(tx, [*filter(None, ended_by.values())])
    kept = []
    for each in facts:
        if each.source.id not in ended_by or each.fact.operation == "create_entity":
            kept.append(each)
        elif _is_lost(each, [text for source, text in stated if source == each.source.id]):
            successor = _newest(ended_by[each.source.id], versions)
            kept += [each] if successor is None else _as_history(each, successor)
    return kept


def _is_lost(fact: SourcedFact, stated: Sequence[str]) -> bool:
    payload = fact.fact.payload
    text = payload.get("value") or payload.get("content") or payload.get("superseded_by")
    if text is None:
        return False  # a link, which has only one source
    words = content_words(text)
    return not any(
        words <= other or other <= words for other in map(content_words, stated) if other
    )


def _newest(
    claim_id: MemoryId | None, versions: Mapping[MemoryId, claim_sources.Version]
) -> MemoryId | None:
    """The current value that a claim has led to, if there is one."""
    for _ in versions:
        if claim_id is None or claim_id not in versions:
            break
        if (successor := versions[claim_id].memory.superseded_by) is None:
            return claim_id
        claim_id = successor
    return None


def _as_history(fact: SourcedFact, successor: MemoryId) -> Iterator[SourcedFact]:
    """The operations that store a claim and end it again; none for any other fact."""
    payload = fact.fact.payload
    if "value" not in payload:
        return
    claim = {name: value for name, value in payload.items() if name != "replaces"}
    slot = {x: payload[x] for x in ("entity", "aspect", "group_key", "claim_key") if x in payload}
    ending = slot | {"old_value": payload["value"], "superseded_by": id_text(successor)}
    for operation, given in (("add_claim_value", claim), ("supersede_claim_value", ending)):
        found = msgspec.structs.replace(fact.fact, operation=operation, payload=given)
        yield fact._replace(fact=found)
