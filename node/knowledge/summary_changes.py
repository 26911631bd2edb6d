"""The ontology operation that stores the summary of an entity, a session or a whole graph."""

from __future__ import annotations

from typing import Any, Final

from node.knowledge.labels import Labels, shared_labels
from node.knowledge.ontology_change import OntologyChange
from node.knowledge.payload import Payload
from storage.content import normal_label
from storage.errors import InvalidInput, NotFound
from storage.metadata import merged_metadata, metadata_text
from storage.model import MemoryId, Visibility, id_text
from storage.rows.knowledge import graph_summaries
from storage.rows.knowledge.graph_summaries import SUMMARY
from storage.rows.memory import memories, sessions

MODEL: Final = "model"
"""The kind of a session summary that this operation wrote."""


class WriteSummary(Payload, kw_only=True):
    """The summary of `entity`, of `session`, or else of what the graph has learnt lately."""

    content: str
    entity: str | None = None
    session: str | None = None

    @property
    def statement(self) -> str | None:
        return self.content


async def write_summary(change: OntologyChange, given: WriteSummary) -> dict[str, Any]:
    """Store a summary as a private memory, in place of the previous one."""
    if given.entity is not None and given.session is not None:
        raise InvalidInput("payload.entity and payload.session cannot be combined")
    tx = change.tx
    labels = Labels() if change.source is None else shared_labels(change.source)
    fields: dict[str, Any] = {"type": SUMMARY, "visibility": Visibility.PRIVATE}
    if change.source is not None:  # so that "last Tuesday" stands under the day of its texts
        sources = (change.source, *change.other_sources)
        fields["created_at"] = max(each.created_at for each in sources)
    result: dict[str, Any] = {}
    if given.session is not None:
        new, old = await _of_session(change, given.session, labels, fields)
    elif given.entity is not None:
        entity = await change.entity(given.entity)
        new = await change.store_statement(labels, **fields)
        old = [await graph_summaries.set_for_entity(tx, entity.id, new, change.now)]
        result["entityId"] = id_text(entity.id)
    else:
        new = await change.store_statement(labels, **fields)
        old = [await graph_summaries.set_for_graph(tx, change.graphs.current, new)]
    live = await memories.lock_live(tx, [each for each in old if each is not None])
    await change.delete([each.id for each in live], "a newer summary replaced it")
    return result | {"memoryId": id_text(new)}


async def _of_session(
    change: OntologyChange, key: str, labels: Labels, fields: dict[str, Any]
) -> tuple[MemoryId, list[MemoryId | None]]:
    """The new summary, and those that this operation wrote before."""
    agent = change.agent
    tx = change.tx
    key = normal_label(key, "payload.session")
    session = await sessions.get(
        tx, sessions.SessionKey(agent.id, agent.project_id, agent.user_id, key)
    )
    if session is None:
        raise NotFound("session not found")
    rows = (await sessions.summary_rows(tx, [session.id], change.now)).get(session.id, ())
    marked = merged_metadata(labels.metadata, metadata_text({SUMMARY: MODEL}))
    new = await change.store_statement(
        Labels(labels.scope_label, marked), **fields, source_type=sessions.SUMMARY, sequence=key
    )
    await sessions.mark_summarised(tx, session.id)
    stored = (row for row in rows if row.source_type == sessions.SUMMARY)
    return new, [row.id for row in stored if row.source_id != session.id.hex()]
