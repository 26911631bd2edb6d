-- Entities of the knowledge graph that are tasks.

-- name: task_of
-- The task state of an entity.
SELECT status, expires_at, retention_until, completed_at FROM task_meta WHERE entity_id = :entity_id;

-- name: put_task
-- Store the state of a task.
INSERT INTO task_meta (entity_id, graph_id, status, expires_at, retention_until, completed_at)
SELECT id, graph_id, :status, :expires_at, :retention_until, :completed_at FROM entities WHERE id = :entity_id
ON CONFLICT (entity_id) DO UPDATE
    SET status = excluded.status, expires_at = excluded.expires_at, retention_until = excluded.retention_until,
        completed_at = excluded.completed_at;

-- name: lock_due_graphs
-- Lock, in order, the graphs that are not exempt from retention and have tasks past
-- `retention_until`.
WITH exempt AS MATERIALIZED (SELECT kind, ext_id FROM retention_exemptions)
SELECT g.graph_id FROM graphs g
WHERE g.graph_id IN (SELECT graph_id FROM task_meta WHERE retention_until < :before)
  AND NOT EXISTS (SELECT FROM exempt k WHERE k.ext_id = CASE k.kind WHEN 'agent' THEN g.agent_id ELSE g.project_id END)
ORDER BY g.graph_id FOR UPDATE OF g;

-- name: due_tasks
-- Finished or expired tasks past `retention_until`, unless one of their claims or assertions is
-- exempt from retention.
WITH exempt AS MATERIALIZED (SELECT memory_id FROM retention_exemptions),
kept AS MATERIALIZED (
    SELECT p.entity_id FROM exempt k JOIN entity_attributes c ON c.id = k.memory_id
    JOIN entity_aspects p ON p.id = c.aspect_id
    UNION ALL
    SELECT a.entity_id FROM exempt k JOIN epistemic_assertions a ON a.id = k.memory_id
)
SELECT entity_id FROM task_meta t
WHERE retention_until < :before AND (status IN ('done', 'cancelled') OR expires_at < :before)
  AND graph_id = ANY (:graphs::integer[])
  AND NOT EXISTS (SELECT FROM kept WHERE kept.entity_id = t.entity_id)
ORDER BY retention_until, entity_id LIMIT :limit;

-- name: texts_of
-- The memory ids of the claims and assertions about the given entities.
SELECT c.id FROM entity_attributes c JOIN entity_aspects p ON p.id = c.aspect_id WHERE p.entity_id = ANY (:entities::bytea[])
UNION ALL
SELECT id FROM epistemic_assertions WHERE entity_id = ANY (:entities::bytea[]);

-- name: delete_tasks
-- Delete entities and their dependent rows, except their memories.
DELETE FROM entities WHERE id = ANY (:entities::bytea[]);
