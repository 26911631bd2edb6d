-- name: insert_task
-- Store a task, unless it is open and the agent has too many open ones, or half of these by its credential.
INSERT INTO a2a_tasks (task_id, agent_id, project_id, state, payload, created_at, updated_at)
SELECT :task_id::text, :agent_id::bytea, :project_id::bytea, :state::text, :payload::jsonb, :now::timestamptz,
       :now::timestamptz
WHERE :state::text <> 'working'
   OR (SELECT count(*) < :most
              AND 2 * count(*) FILTER (WHERE payload->>'made_by' = :payload::jsonb->>'made_by') < :most
       FROM a2a_tasks WHERE agent_id = :agent_id::bytea AND state = 'working');

-- name: drop_surplus
-- Delete the oldest ended tasks of an agent above a number.
DELETE FROM a2a_tasks WHERE task_id IN (
    SELECT task_id FROM a2a_tasks WHERE agent_id = :agent_id AND state <> 'working'
    ORDER BY updated_at DESC, task_id DESC OFFSET :most LIMIT :limit);

-- name: get_task
-- A task by its id.
SELECT task_id, agent_id, project_id, state, payload::text AS payload, created_at, updated_at FROM a2a_tasks
WHERE task_id = :task_id;

-- name: page_of_tasks
-- Tasks of an agent, last changed first; for a confined one those of its project that a confined one made.
SELECT task_id, agent_id, project_id, state, payload::text AS payload, created_at, updated_at FROM a2a_tasks
WHERE agent_id = :agent_id
  AND (NOT :confined::boolean OR project_id = :project_id::bytea AND payload ? 'confined')
  AND (:state::text IS NULL OR state = :state::text)
  AND (:context::text IS NULL OR payload->>'context' = :context::text)
  AND (:since::timestamptz IS NULL OR updated_at >= :since::timestamptz)
  AND (:before::timestamptz IS NULL OR (updated_at, task_id) < (:before::timestamptz, :before_id::text))
ORDER BY updated_at DESC, task_id DESC LIMIT :limit;

-- name: count_tasks
-- The number of the same on all pages, up to a largest one.
SELECT count(*) FROM (
    SELECT FROM a2a_tasks
    WHERE agent_id = :agent_id
      AND (NOT :confined::boolean OR project_id = :project_id::bytea AND payload ? 'confined')
      AND (:state::text IS NULL OR state = :state::text)
      AND (:context::text IS NULL OR payload->>'context' = :context::text)
      AND (:since::timestamptz IS NULL OR updated_at >= :since::timestamptz)
    LIMIT :most
) t;

-- name: cancel_task
-- Cancel an open task.
UPDATE a2a_tasks SET state = 'canceled', updated_at = :now WHERE task_id = :task_id AND state = 'working';

-- name: note_delivery
-- Note up to which delivery a subscription was read, while it is open. Without a new one its time moves
-- once an hour at most, so that clients that follow it together get the same status.
UPDATE a2a_tasks SET payload = payload || jsonb_build_object('after', :after::bigint),
    updated_at = CASE WHEN (payload->>'after')::bigint = :after::bigint
                       AND updated_at > :now::timestamptz - interval '1 hour'
                      THEN updated_at ELSE :now::timestamptz END
WHERE task_id = :task_id AND state = 'working';
