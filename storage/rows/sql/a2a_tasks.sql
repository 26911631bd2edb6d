-- Tasks of the Agent2Agent (A2A) protocol. A task is open while its state is `working`.

-- name: insert_task
-- Store a task. An open one is skipped when the agent has `most` open tasks, or half as many made
-- by the same credential.
INSERT INTO a2a_tasks (task_id, agent_id, project_id, state, payload, created_at, updated_at, user_id)
SELECT :task_id::text, :agent_id::bytea, :project_id::bytea, :state::text, :payload::jsonb, :now::timestamptz,
       :now::timestamptz, :user_id::text
WHERE :state::text <> 'working'
   OR (SELECT count(*) < :most
              AND 2 * count(*) FILTER (WHERE payload->>'made_by' = :payload::jsonb->>'made_by') < :most
       FROM a2a_tasks WHERE agent_id = :agent_id::bytea AND state = 'working');

-- name: drop_surplus
-- Delete up to `limit` ended tasks of an agent that are older than its newest `most`.
DELETE FROM a2a_tasks WHERE task_id IN (
    SELECT task_id FROM a2a_tasks WHERE agent_id = :agent_id AND state <> 'working'
    ORDER BY updated_at DESC, task_id DESC OFFSET :most LIMIT :limit);

-- name: get_task
-- A task by its id.
SELECT task_id, agent_id, project_id, state, payload::text AS payload, created_at, updated_at, user_id FROM a2a_tasks
WHERE task_id = :task_id;

-- name: page_of_tasks
-- Tasks of an agent, last changed first. A caller confined to one project sees only the tasks that
-- confined callers made in that project.
SELECT task_id, agent_id, project_id, state, payload::text AS payload, created_at, updated_at, user_id FROM a2a_tasks
WHERE agent_id = :agent_id AND user_id IS NOT DISTINCT FROM :user_id::text
  AND (NOT :confined::boolean OR project_id = :project_id::bytea AND payload ? 'confined')
  AND (:state::text IS NULL OR state = :state::text)
  AND (:context::text IS NULL OR payload->>'context' = :context::text)
  AND (:since::timestamptz IS NULL OR updated_at >= :since::timestamptz)
  AND (:before::timestamptz IS NULL OR (updated_at, task_id) < (:before::timestamptz, :before_id::text))
ORDER BY updated_at DESC, task_id DESC LIMIT :limit;

-- name: count_tasks
-- The number of tasks on all pages of `page_of_tasks`, at most `most`.
SELECT count(*) FROM (
    SELECT FROM a2a_tasks
    WHERE agent_id = :agent_id AND user_id IS NOT DISTINCT FROM :user_id::text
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
-- Record up to which delivery an open subscription was read. Without a new delivery `updated_at`
-- changes at most once an hour, so that concurrent clients get the same status.
UPDATE a2a_tasks SET payload = payload || jsonb_build_object('after', :after::bigint),
    updated_at = CASE WHEN (payload->>'after')::bigint = :after::bigint
                       AND updated_at > :now::timestamptz - interval '1 hour'
                      THEN updated_at ELSE :now::timestamptz END
WHERE task_id = :task_id AND state = 'working';
