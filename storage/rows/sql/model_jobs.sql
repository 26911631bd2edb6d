-- The language model's jobs. A payload has the history row that caused the job (`event`), the
-- characters that are done (`start`), the number of `timeouts`, and the limit of output tokens
-- that the last answer has used up (`cut_off_at`). `is_repeat` marks a text that is
-- read again, and `has_forgotten_fact` one that must not be.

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
-- The oldest job that is due and did not time out, and those among the next thousand that can share its request.
-- A user's texts are read in their order, since a later one may end what an earlier one says. The turns of a live
-- conversation wait until they fill a request, their session ends, or it pauses for longer than it usually does.
WITH waiting AS MATERIALIZED (
    SELECT j.*, m.user_id, m.scope_label, m.sequence, row_number() OVER (ORDER BY failed_at NULLS FIRST, j.id) AS place,
           CASE WHEN m.who = 'assistant' THEN octet_length(m.content) / :reply_bytes::integer ELSE length(m.content) END AS size,
           j.kind = 'extract' AND m.source_type IS NOT DISTINCT FROM 'turn' AND j.attempts = 0
               AND NOT j.payload ?| '{start,timeouts,is_repeat}' AND j.created_at > :waiting_since AS may_wait
    FROM (SELECT * FROM memory_jobs WHERE status = 'pending' AND kind IN ('extract', 'summarise')
          ORDER BY failed_at NULLS FIRST, id LIMIT 1000) j
    LEFT JOIN memories m ON m.id = j.memory_id
), batches AS (
    SELECT kind, agent_id, project_id, user_id, scope_label, sequence, min(place) AS place,
           bool_and(may_wait) AND count(*) < :limit AND sum(size) < :characters::integer AS may_wait,
           row_number() OVER of_user AS place_of_user, lead(min(place)) OVER of_user AS next_of_user
    FROM waiting GROUP BY kind, agent_id, project_id, user_id, scope_label, sequence
    WINDOW of_user AS (PARTITION BY agent_id, user_id ORDER BY min(place))
), due AS (
    SELECT * FROM (SELECT * FROM batches WHERE user_id IS NULL OR place_of_user = 1 ORDER BY place OFFSET 0) b
    WHERE NOT b.may_wait
       OR EXISTS (SELECT FROM sessions s
                  WHERE s.agent_id = b.agent_id AND coalesce(s.user_id, '') = coalesce(b.user_id, '') AND s.key = b.sequence
                    AND s.project_id IS NOT DISTINCT FROM b.project_id AND s.ended_at IS NOT NULL)
       OR (SELECT max(created_at) + least(:longest_pause::interval, greatest(
                      :shortest_pause::interval, :gaps::integer * max(gap) FILTER (WHERE gap <= :longest_pause::interval)))
           FROM (SELECT created_at, created_at - lag(created_at) OVER (ORDER BY position) AS gap FROM (
                     SELECT t.created_at, t.position FROM memories t
                     WHERE t.sequence = b.sequence AND user_key(t.user_id) = user_key(b.user_id) AND t.position IS NOT NULL
                       AND t.agent_id = b.agent_id
                     ORDER BY t.position DESC LIMIT :limit) last) timed) <= :now
    LIMIT 1
)
SELECT w.id, w.kind, w.memory_id::bytea, w.attempts, coalesce((w.payload->>'timeouts')::integer, 0) AS timeouts,
       coalesce((w.payload->>'start')::integer, 0) AS start, w.payload ? 'is_repeat' AS is_repeat,
       decode(w.payload->>'ended_by', 'hex') AS ended_by, w.payload->>'cut_off_at' IS NOT NULL AS was_cut_off
FROM waiting w JOIN due f ON (w.kind, w.agent_id, w.project_id, w.user_id, w.scope_label, w.sequence)
                             IS NOT DISTINCT FROM (f.kind, f.agent_id, f.project_id, f.user_id, f.scope_label, f.sequence)
WHERE f.user_id IS NULL OR f.sequence IS NOT NULL OR f.next_of_user IS NULL OR w.place < f.next_of_user
ORDER BY w.place LIMIT :limit;

-- name: read_again
-- Queue the surviving texts of facts that are lost with another of their sources. If all of a text's lost facts had been
-- replaced, `ended_by` names a successor, so that what is found again does not pass for current.
INSERT INTO memory_jobs AS j (memory_id, agent_id, project_id, kind, payload, created_at)
SELECT s.id, s.agent_id, s.project_id, 'extract',
       jsonb_build_object('is_repeat', true, 'ended_by', CASE WHEN bool_and(successor.id IS NOT NULL)
                                                         THEN min(encode(successor.id, 'hex')) END),
       s.updated_at
FROM derived_memories d
JOIN live_rows fact ON fact.id = d.memory_id AND fact.type <> 'summary'
JOIN live_rows s ON s.id = d.source_id AND s.agent_id = fact.agent_id AND s.source_type IS DISTINCT FROM 'ontology'
                AND s.superseded_by IS NULL
LEFT JOIN live_rows successor ON successor.id = fact.superseded_by AND successor.id <> ALL (:lost::bytea[] || :gone::bytea[])
WHERE d.memory_id = ANY (:lost::bytea[]) AND d.source_id <> ALL (:gone::bytea[]) AND (d.is_quoted OR fact.superseded_by IS NULL)
GROUP BY s.id, s.agent_id, s.project_id, s.updated_at
ON CONFLICT (memory_id, kind) DO UPDATE
SET status = 'pending', payload = j.payload - 'start' - 'timeouts' || excluded.payload, attempts = 0, completed_at = NULL,
    failed_at = NULL
WHERE NOT j.payload ? 'has_forgotten_fact';

-- name: never_read_again
-- Mark the texts of facts that are forgotten by themselves, on a node whose model has found any. Without a time
-- of completion, retention keeps the mark.
INSERT INTO memory_jobs AS j (memory_id, agent_id, project_id, kind, status, payload, created_at)
SELECT DISTINCT s.id, s.agent_id, s.project_id, 'extract', 'completed', '{"has_forgotten_fact": true}'::jsonb, s.updated_at
FROM derived_memories d JOIN live_rows s ON s.id = d.source_id AND s.source_type IS DISTINCT FROM 'ontology'
WHERE d.memory_id = ANY (:facts::bytea[]) AND d.is_quoted AND d.source_id <> ALL (:facts::bytea[])
  AND EXISTS (SELECT FROM memories m WHERE m.id = d.memory_id AND m.type <> 'summary' AND m.deleted_cause IS DISTINCT FROM 'source')
  AND EXISTS (SELECT FROM node_state WHERE key = ANY (:counts::text[]))
ON CONFLICT (memory_id, kind) DO UPDATE SET payload = j.payload || excluded.payload, completed_at = NULL;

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

-- name: to_review
-- The numbers of pending proposals by agent and user, the largest first.
SELECT g.agent_id::bytea, g.user_id, count(*) AS count, sum(count(*)) OVER ()::bigint AS total
FROM graphs g JOIN ontology_proposals p ON p.graph_id = g.graph_id AND p.status = 'pending'
WHERE NOT is_restricted(p.memory_ids)
GROUP BY g.agent_id, g.user_id ORDER BY count(*) DESC, min(g.graph_id) LIMIT :limit;

-- name: add_to_count
-- Add to a number that `node_state` keeps as decimal text.
INSERT INTO node_state AS s (key, value) VALUES (:key, convert_to(:count::bigint::text, 'UTF8'))
ON CONFLICT (key) DO UPDATE
SET value = convert_to((convert_from(s.value, 'UTF8')::bigint + :count::bigint)::text, 'UTF8');
