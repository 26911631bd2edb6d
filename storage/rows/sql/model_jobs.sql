-- The language model's jobs. A payload has the history row that caused the job (`event`), the
-- characters that are done (`start`), the number of `timeouts`, and the limit of output tokens
-- that the last answer has used up (`cut_off_at`).

-- name: enqueue
-- Add a job for each text that was stored since a time; an edit starts its job again.
INSERT INTO memory_jobs (memory_id, agent_id, project_id, kind, payload, created_at)
SELECT m.id, m.agent_id, m.project_id, 'extract', jsonb_build_object('event', h.id), h.created_at
FROM (SELECT memory_id, max(id) AS id, max(created_at) AS created_at FROM memory_history
      WHERE created_at >= :since AND (event = 'created' OR (event = 'updated' AND new_content IS NOT NULL))
      GROUP BY memory_id) h
JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = h.memory_id
WHERE coalesce(m.source_type, '') NOT IN ('ontology', 'session-summary')
  AND NOT EXISTS (SELECT FROM memory_jobs j
                  WHERE j.memory_id = m.id AND j.kind = 'extract' AND (j.payload->>'event')::bigint >= h.id)
ORDER BY h.created_at, m.first_hlc
ON CONFLICT (memory_id, kind) DO UPDATE
SET status = 'pending', payload = excluded.payload, attempts = 0, completed_at = NULL, failed_at = NULL;

-- name: enqueue_summary
-- Add a job for the last turn of a session.
INSERT INTO memory_jobs (memory_id, agent_id, project_id, kind, created_at)
SELECT id, agent_id, project_id, 'summarise', :now FROM live_rows
WHERE sequence = :key AND position IS NOT NULL AND agent_id = :agent_id
  AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_id IS NOT DISTINCT FROM :user_id::text
ORDER BY position DESC LIMIT 1
ON CONFLICT DO NOTHING;

-- name: next_batch
-- The oldest job that did not time out, and those among the next thousand that can share its request.
WITH waiting AS MATERIALIZED (
    SELECT j.*, m.user_id, m.scope_label, m.sequence, row_number() OVER (ORDER BY failed_at NULLS FIRST, j.id) AS place
    FROM (SELECT * FROM memory_jobs WHERE status = 'pending' AND kind IN ('extract', 'summarise')
          ORDER BY failed_at NULLS FIRST, id LIMIT 1000) j
    LEFT JOIN memories m ON m.id = j.memory_id
)
SELECT w.id, w.kind, w.memory_id::bytea, w.attempts, coalesce((w.payload->>'timeouts')::integer, 0) AS timeouts,
       coalesce((w.payload->>'start')::integer, 0) AS start
FROM waiting w JOIN waiting f ON f.place = 1
WHERE (w.kind, w.agent_id, w.project_id, w.user_id, w.scope_label, w.sequence)
      IS NOT DISTINCT FROM (f.kind, f.agent_id, f.project_id, f.user_id, f.scope_label, f.sequence)
ORDER BY w.place LIMIT :limit;

-- name: complete
-- Complete jobs.
UPDATE memory_jobs SET status = 'completed', completed_at = :now, failed_at = NULL WHERE id = ANY (:ids::bigint[]);

-- name: advance
-- Record the progress within a long text.
UPDATE memory_jobs SET payload = payload || jsonb_build_object('start', :start::integer), attempts = 0 WHERE id = :id;

-- name: postpone
-- Count a timeout.
UPDATE memory_jobs
SET failed_at = :now, payload = payload || jsonb_build_object('timeouts', coalesce((payload->>'timeouts')::integer, 0) + 1)
WHERE id = ANY (:ids::bigint[]);

-- name: fail
-- Count a failure; jobs that used up their attempts become dead.
UPDATE memory_jobs
SET attempts = attempts + 1, status = CASE WHEN attempts + 1 >= :attempts THEN 'dead' ELSE 'pending' END,
    failed_at = :now, payload = payload || jsonb_build_object('error', :error::text, 'cut_off_at', :cut_off_at::integer)
WHERE id = ANY (:ids::bigint[]);

-- name: revive_cut_off
-- Queue the dead jobs again whose last answer was cut off at a lower limit.
UPDATE memory_jobs SET status = 'pending', attempts = 0, failed_at = NULL, payload = payload - 'timeouts'
WHERE status = 'dead' AND (payload->>'cut_off_at')::integer < :limit;

-- name: waiting
-- The number of pending jobs.
SELECT count(*) FROM memory_jobs WHERE status = 'pending' AND kind IN ('extract', 'summarise');

-- name: add_to_count
-- Add to a number that `node_state` keeps as decimal text.
INSERT INTO node_state AS s (key, value) VALUES (:key, convert_to(:count::bigint::text, 'UTF8'))
ON CONFLICT (key) DO UPDATE
SET value = convert_to((convert_from(s.value, 'UTF8')::bigint + :count::bigint)::text, 'UTF8');
