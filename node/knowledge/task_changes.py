"""Knowledge graph operations on tasks, which are entities with a status."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

from node.knowledge.ontology_change import OntologyChange
from node.knowledge.payload import Moment, Payload
from storage.model import id_text
from storage.rows.knowledge import tasks
from storage.rows.knowledge.tasks import FINISHED, Task

Status: TypeAlias = Literal["open", "in_progress", "blocked", "done", "cancelled"]


class SetTask(Payload, kw_only=True):
    """An unfinished task counts as cancelled at `expires_at`; a finished one is deleted at
    `retention_until`. Missing fields keep their value."""

    entity: str
    status: Status | None = None
    expires_at: Moment | None = None
    retention_until: Moment | None = None


class FinishTask(Payload, kw_only=True):
    """The task is deleted at `retention_until`; without it, it stays."""

    entity: str
    status: Literal["done", "cancelled"] = "done"
    retention_until: Moment | None = None


async def set_task(change: OntologyChange, given: SetTask) -> dict[str, Any]:
    """Set the status of a task; an unknown name creates one."""
    entity = await change.entity_or_new(given.entity, "task")
    task = await tasks.of_entity(change.tx, entity.id) or Task("open")
    status = given.status or task.status
    is_finished = status in FINISHED
    task = Task(
        status,
        given.expires_at or task.expires_at,
        given.retention_until or task.retention_until,
        (task.completed_at or change.now) if is_finished else None,
    )
    await tasks.put(change.tx, entity.id, task)
    await change.save(entity)
    return {"entityId": id_text(entity.id), "status": status}


async def finish_task(change: OntologyChange, given: FinishTask) -> dict[str, Any]:
    """End a task."""
    entity = await change.entity(given.entity)
    return await set_task(
        change,
        SetTask(
            entity=id_text(entity.id), status=given.status, retention_until=given.retention_until
        ),
    )
